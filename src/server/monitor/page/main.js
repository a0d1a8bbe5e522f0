// main.js - the address says what is shown: "#view=streams&search=x&sort=bytes&desc=1" is also the query of /dashboardz.

const TYPING_MS = 200;
const searchField = /** @type {HTMLInputElement} */ (byId("search")), sortField = /** @type {HTMLSelectElement} */ (byId("sort"));
const ANSWER_MS = 5000; // the server itself waits 3 s for the others
const GIVE_UP_MS = 30000; // a slow answer is still shown
let timer = 0, lateTimer = 0, someSilent = false, underWay = new AbortController();
let shownPlace = "";

/** @type {() => {asked: URLSearchParams, view: View}} */
function readAddress() {
  const asked = new URLSearchParams(location.hash.slice(1));
  if (!views.has(asked.get("view") || "")) asked.set("view", asked.has("cid") ? "connection" : "server");
  const view = /** @type {View} */ (views.get(asked.get("view") || ""));
  if (view.list && !view.list.columns.some(({ sort }) => sort === asked.get("sort"))) {
    asked.set("sort", view.list.sort || "name");
    asked.set("desc", view.list.sort ? "1" : "0");
  }
  return { asked, view };
}

/**
 * The same view from its first page on, with these changes.
 * @type {(asked: URLSearchParams, changes: Record<string, string>) => URLSearchParams}
 */
function changed(asked, changes) {
  return new URLSearchParams(Object.entries({ ...Object.fromEntries(asked), after: "", ...changes }).filter(([, value]) => value));
}

/** @type {(asked: URLSearchParams) => string} what an address shows, apart from search, order and page */
const placeIn = asked => JSON.stringify(["view", "server", "acc", "stream", "consumer", "cid"].map(key => asked.get(key)));

/** @type {(cluster: Cluster, asked: URLSearchParams, list: NonNullable<View["list"]>) => void} */
function showList(cluster, asked, list) {
  const descending = asked.get("desc") === "1", { total, matched, before, rows } = (list.merge || mergeTables)(cluster, descending);
  /** @type {(column: Column<Listed>) => Element} */
  const head = ({ title, sort, kind }) => {
    const sorted = sort === asked.get("sort"), down = sorted ? !descending : kind === "n" || sort === "fault";
    return element("th", { class: kind || "t", ...sorted ? { "aria-sort": descending ? "descending" : "ascending" } : {} },
      sort ? link(title, changed(asked, { sort, desc: down ? "1" : "0" })) : title);
  };
  const alone = !cluster.servers[0].cluster, columns = list.columns.filter(({ sort }) => !alone || !["leader", "replicas", "server"].includes(sort || ""));
  const isOfOne = asked.has("stream") || asked.has("cid"), account = isOfOne ? null : asked.get("acc");
  const lacks = list.lacksRows?.(cluster) ? "a stream is offline or has no leader" : cluster.partial && !isOfOne ? "a server gives no answer" : "";
  patch(byId("listed"), list.title);
  patch(byId("rows"), table(columns, rows, lacks ? `Unknown, because ${lacks}.` : total ? "None matches." : "There are none.", head));
  patch(byId("account"), ...account ? ["of account " + (rows[0]?.row.label || account), link("all accounts", changed(asked, { acc: "" }))] : []);
  patch(byId("pages"),
    (rows.length < matched ? `${exact(before + 1)} to ${exact(before + rows.length)} of ` : "") + exact(matched) + (matched < total ? ` found among ${exact(total)}` : rows.length < matched || lacks ? "" : " in all") +
      (lacks && `; more may exist, because ${lacks}`),
    ...asked.has("after") ? [link("first page", changed(asked, {}))] : [],
    ...rows.length && before + rows.length < matched ? [link("next page", changed(asked, { after: rows[rows.length - 1].row.order }))] : []);
}

/** @type {(cluster: Cluster, asked: URLSearchParams, view: View) => void} */
function show(cluster, asked, view) {
  const own = cluster.servers[0];
  patch(byId("name"), own.cluster ? "Cluster " + own.cluster : own.server_name === own.server_id ? "ringbus" : own.server_name);
  patch(byId("about"), `ringbus ${own.ringbus_version}` + (own.cluster ? ", asked at " + own.server_name : ""));
  document.body.classList.remove("stale");
  showFindings(cluster, asked);
  patch(byId("view"), ...view.parts?.(cluster, asked) || []);
  byId("list").hidden = !view.list || !cluster.servers.some(from => from.table);
  if (view.list) showList(cluster, asked, view.list);
  if (shownPlace !== placeIn(asked)) scrollTo(0, 0);
  shownPlace = placeIn(asked);
  fitTables();
  showReading();
  forgetOld();
}

/** @type {(heading: string, ...note: Content[]) => void} */
function replaceView(heading, ...note) {
  byId("findings").hidden = byId("list").hidden = true;
  patch(byId("view"), title(heading, ...note));
  shownPlace = "";
}

/**
 * The last figures stay, dimmed, unless the address has gone on to another view.
 * @type {(why: string) => void}
 */
function showNoAnswer(why) {
  document.body.classList.add("stale");
  showState(`no answer (${why})`, "bad");
  if (shownPlace !== placeIn(readAddress().asked)) replaceView("The server gives no answer");
}

/** @type {(error: unknown) => void} */
function showFailure(error) {
  if (error instanceof BadAddress) {
    document.body.classList.remove("stale");
    showState("bad address", "bad");
    replaceView("This address is not valid", error.message + " ", link("Show the servers", { view: "server" }));
  } else {
    showNoAnswer(error instanceof Error ? error.message : String(error));
  }
}

/**
 * `wanted`: a person waits for it, so it does not wait long for a server that was silent the last time.
 * @type {(wanted: boolean) => Promise<void>}
 */
async function refresh(wanted) {
  const { asked, view } = readAddress(), query = changed(asked, { after: asked.get("after") || "", cluster: "1", limit: String(PAGE_ROWS), hurry: wanted && someSilent ? "1" : "" });
  clearTimeout(timer);
  underWay.abort();
  const { signal } = underWay = new AbortController();
  if (document.hidden && !wanted) {
    document.body.classList.add("stale");
    showState("paused", "");
    return;
  }
  // It runs from the first request without an answer, also if clicks make further ones.
  lateTimer ||= setTimeout(() => {
    lateTimer = 0;
    showNoAnswer(`for over ${ANSWER_MS / 1000} s`);
  }, ANSWER_MS);
  const answered = () => {
    clearTimeout(lateTimer);
    lateTimer = 0;
  };
  try {
    const cluster = await askCluster(query, AbortSignal.any([signal, AbortSignal.timeout(GIVE_UP_MS)]));
    answered();
    await untilReleased();
    if (signal.aborted) return;
    someSilent = cluster.silent.length > 0;
    show(cluster, asked, view);
  } catch (error) {
    if (signal.aborted) return;
    answered();
    showFailure(error);
  }
  timer = setTimeout(() => refresh(false), PERIOD_MS);
}

function followAddress() {
  const { asked, view } = readAddress();
  for (const tab of document.querySelectorAll("nav a")) {
    if (tab.getAttribute("href") === "#view=" + view.tab) tab.setAttribute("aria-current", "page");
    else tab.removeAttribute("aria-current");
  }
  searchField.value = asked.get("search") || "";
  sortField.replaceChildren(...(view.list?.columns || []).flatMap(({ title, sort }) =>
    sort ? [new Option(title + " ▲", sort + " 0"), new Option(title + " ▼", sort + " 1")] : []));
  sortField.value = asked.get("sort") + " " + asked.get("desc");
  if (document.body.classList.contains("stale") && shownPlace !== placeIn(asked)) replaceView("Waiting for the server's answer");
  refresh(true);
}

searchField.addEventListener("input", () => {
  history.replaceState(null, "", "#" + changed(readAddress().asked, { search: searchField.value }));
  underWay.abort();
  clearTimeout(timer);
  timer = setTimeout(() => refresh(true), TYPING_MS);
});
sortField.addEventListener("change", () => {
  const [sort, desc] = sortField.value.split(" ");
  location.hash = String(changed(readAddress().asked, { sort, desc }));
});
addEventListener("resize", fitTables);
addEventListener("hashchange", followAddress);
document.addEventListener("visibilitychange", () => document.hidden || refresh(true));
if (location.pathname.endsWith("/")) history.replaceState(null, "", location.pathname.slice(0, -1) + location.search + location.hash);
followAddress();
