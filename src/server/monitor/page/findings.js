// findings.js - "What is wrong": the findings of all servers as one list, the most urgent first.

const LINES_OF_A_KIND = 10; // so that one kind does not bury the others
const MISSING_SERVERS = ["silent", "server_offline", "route_missing"]; // kinds that explain why a view lacks figures

/** @type {(of: {account: string}, stream: string) => Element} */
const streamLink = ({ account }, stream) => link(stream, { view: "stream", acc: account, stream });
/** @type {(of: {account: string, stream: string}, consumer: string) => Element} */
const consumerLink = ({ account, stream }, consumer) => link(consumer, { view: "consumer", acc: account, stream, consumer });
/** @type {(of: {account: string}, text: string) => Element} to the account's connections that a rate holds back */
const heldLink = ({ account }, text) => link(text, { view: "connections", acc: account, search: "max_publish" });

/**
 * Several servers may report one fault.
 * @type {(cluster: Cluster) => {finding: Finding, servers: string[]}[]}
 */
function mergeFindings({ servers, silent, gone }) {
  /** @type {Map<string, {finding: Finding, servers: string[]}>} */
  const merged = new Map();
  for (const { findings, server_name } of servers) {
    for (const finding of findings) {
      const { kind, account, stream, consumer, about, cause } = finding;
      const shared = stream || kind === "meta_leaderless" || kind === "server_offline" || kind === "limit_near" && account;
      const key = JSON.stringify([kind, account, stream, consumer, about, shared ? "" : cause]);
      merged.set(key, { finding: merged.get(key)?.finding || { ...finding }, servers: [...merged.get(key)?.servers || [], server_name] });
    }
  }
  const all = [...merged.values()];
  const lost = servers.some(from => from.finding_counts.route_missing) ? [] : gone.map(name =>
    ({ name, cause: "has left the cluster", advice: "Start it, or repair its network. If you have removed it, reload this page." }));
  for (const { name, cause, advice } of [...silent, ...lost]) {
    if (!all.some(({ finding }) => finding.kind === "server_offline" && finding.about === name)) {
      const finding = { kind: "silent", severity: "warning", rank: Infinity, account: "", label: "", stream: "", consumer: "", about: name, advice };
      all.push({ finding: { ...finding, cause: `it ${cause}, so its figures are missing from this page` }, servers: [name] });
    }
  }
  /** @type {(finding: Finding) => string} */
  const place = ({ label, stream, consumer, about }) => [label, stream, consumer, about].join(" ");
  all.sort((a, b) => Math.sign(a.finding.rank - b.finding.rank) || place(a.finding).localeCompare(place(b.finding)));
  const slow = new Set(); // each leader reports a slow follower
  for (const { finding } of all.filter(({ finding }) => finding.kind === "replica_lagging" && !finding.caused_by)) {
    if (slow.has(finding.about)) finding.caused_by = finding.kind;
    slow.add(finding.about);
  }
  return all;
}

/** @type {(finding: Finding, servers: string[], alone: boolean) => Content[]} */
function subjectOf(finding, servers, alone) {
  const where = alone ? "" : (servers.length > 1 ? "Servers " : "Server ") + servers.sort().join(", ");
  const account = finding.label && finding.label !== "$G" ? " in account " + finding.label : "";
  if (finding.consumer) return ["Consumer ", consumerLink(finding, finding.consumer), " of ", streamLink(finding, finding.stream), account];
  if (finding.stream) return ["Stream ", streamLink(finding, finding.stream), account];
  if (finding.kind === "server_offline" || finding.kind === "meta_leaderless") return ["Cluster"];
  if (finding.kind === "account_throttled") return ["Account ", heldLink(finding, finding.label), alone ? "" : " on " + servers.join(", ")];
  return finding.kind === "limit_near" && finding.account ? ["Account " + finding.label] : [where || "This server", account];
}

/** @type {(kind: string, more: number) => Element} */
function furtherLine(kind, more) {
  const view = /^consumer|given_up$/.test(kind) ? "consumers" : /^(stream|origin|replica)/.test(kind) ? "streams" : "";
  const text = `${exact(more)} more of the kind "${kind.replaceAll("_", " ")}"`;
  return element("li", {}, view ? link(text, { view, sort: "fault", desc: "1" }) : text);
}

/**
 * A server sends only the first findings of each kind, and as many effects.
 * @type {(cluster: Cluster, kind: string, effects: boolean) => number}
 */
function unsent({ servers }, kind, effects) {
  return sum(servers, ({ finding_counts, effect_counts, findings }) => {
    const own = effects ? effect_counts?.[kind] || 0 : (finding_counts[kind] || 0) - (effect_counts?.[kind] || 0);
    return own - findings.filter(finding => finding.kind === kind && Boolean(finding.caused_by) === effects).length;
  });
}

/**
 * The first view has all findings, with effects below their cause. Another has those of its stream or consumer, and the servers whose part it lacks.
 * @type {(cluster: Cluster, asked: URLSearchParams) => void}
 */
function showFindings(cluster, asked) {
  const all = mergeFindings(cluster), whole = asked.get("view") === "server", alone = !cluster.servers[0].cluster;
  const faults = all.filter(({ finding }) => !finding.caused_by);
  /** @type {(some: typeof all) => string[]} */
  const kindsOf = some => [...new Set(some.map(({ finding }) => finding.kind))];
  /** @type {(some: typeof all, kind: string, effects: boolean) => Element[]} */
  const linesOf = (some, kind, effects) => {
    const own = some.filter(({ finding }) => finding.kind === kind), more = Math.max(0, own.length - LINES_OF_A_KIND) + (whole ? unsent(cluster, kind, effects) : 0);
    return [...own.slice(0, LINES_OF_A_KIND).map(({ finding, servers }) => element("li", { class: effects ? "effect" : finding.severity, "data-kind": kind,
      "data-key": [kind, finding.account, finding.stream, finding.consumer, finding.about].join(" ") },
      effects ? "" : element("b", {}, finding.severity + " "), ...subjectOf(finding, servers, alone), ": " + finding.cause + ".", effects ? "" : element("p", {}, finding.advice))),
    ...more ? [furtherLine(kind, more)] : []];
  };
  const shown = whole ? faults : all.filter(({ finding }) => MISSING_SERVERS.includes(finding.kind) && !finding.caused_by ||
    finding.stream === asked.get("stream") && finding.account === asked.get("acc") && [null, finding.consumer].includes(asked.get("consumer")));
  const lines = kindsOf(shown).flatMap(kind => {
    const own = linesOf(shown, kind, false), effects = whole ? all.filter(({ finding }) => finding.caused_by === kind) : [];
    if (effects.length) own[own.length - 1].append(element("p", {}, "Effects:"), element("ul", {}, ...kindsOf(effects).flatMap(one => linesOf(effects, one, true))));
    return own;
  });
  byId("findings").hidden = !whole && !lines.length;
  patch(byId("findings"), element("h2", {}, "What is wrong"), lines.length ? element("ul", {}, ...lines) : nothing("Nothing."));
  const total = faults.length + sum(kindsOf(faults), kind => unsent(cluster, kind, false));
  showState(total ? exact(total) + (total === 1 ? " fault" : " faults") : "no faults", total ? "bad" : "good");
}

/** @type {(text: string, mood: "good" | "bad" | "") => void} */
function showState(text, mood) {
  if (byId("state").textContent !== text) byId("state").textContent = text; // a screen reader says each change
  byId("state").className = mood;
  document.title = mood === "good" ? "ringbus" : text + " · ringbus";
}
