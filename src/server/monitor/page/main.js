// main.js - the address says what is shown: "#view=streams&search=x&sort=bytes&desc=1" is also the query of /dashboardz.

const TYPING_MS = 200;
const searchField = /** @type {HTMLInputElement} */ (byId("search")), sortField = /** @type {HTMLSelectElement} */ (byId("sort"));
let timer = 0, someSilent = false, underWay = new AbortController();

/** @type {() => {asked: URLSearchParams, view: View}} */
function readAddress() {
  const asked = new URLSearchParams(location.hash.slice(1));
  if (!views.has(asked.get("view") || "")) asked.set("view", asked.has("cid") ? "connection" : "server");
  const view = /** @type {View} */ (views.get(asked.get("view") || ""));
  if (view.list && !asked.has("sort")) {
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
  byId("listed").textContent = list.title;
  byId("rows").replaceChildren(table(columns, rows, total ? "None matches." : "There are none.", head));
  byId("pages").replaceChildren(
    (rows.length < matched ? `${exact(before + 1)} to ${exact(before + rows.length)} of ` : "") + exact(matched) + (matched < total ? ` found among ${exact(total)}` : rows.length < matched ? "" : " in all"),
    ...asked.has("after") ? [link("first page", changed(asked, {}))] : [],
    ...rows.length && before + rows.length < matched ? [link("next page", changed(asked, { after: rows[rows.length - 1].row.order }))] : []);
}

/** @type {(cluster: Cluster, asked: URLSearchParams, view: View) => void} */
function show(cluster, asked, view) {
  const own = cluster.servers[0], focused = document.activeElement?.closest("main a")?.getAttribute("href");
  byId("name").textContent = own.cluster ? "Cluster " + own.cluster : own.server_name === own.server_id ? "ringbus" : own.server_name;
  byId("about").textContent = `ringbus ${own.ringbus_version}` + (own.cluster ? ", asked at " + own.server_name : "");
  document.body.classList.remove("stale");
  showFindings(cluster, asked);
  byId("view").replaceChildren(...view.parts?.(cluster, asked) || []);
  byId("list").hidden = !view.list || !cluster.servers.some(from => from.table);
  if (view.list) showList(cluster, asked, view.list);
  if (focused) [...document.links].find(one => one.getAttribute("href") === focused)?.focus({ preventScroll: true });
  fitTables();
  showReading();
  forgetOld();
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
  try {
    if (wanted || (!document.hidden && !getSelection()?.toString())) {
      const cluster = await askCluster(query, signal);
      someSilent = cluster.silent.length > 0;
      show(cluster, asked, view);
    }
  } catch (error) {
    if (signal.aborted) return;
    document.body.classList.add("stale");
    showState(`no answer (${error instanceof Error ? error.message : error})`, true);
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
followAddress();
