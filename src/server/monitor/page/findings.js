// findings.js - "What is wrong": the findings of all servers as one list, the most urgent first.

const LINES_OF_A_KIND = 10; // so that one kind does not bury the others

/** @type {(of: {account: string}, stream: string) => Element} */
const streamLink = ({ account }, stream) => link(stream, { view: "stream", acc: account, stream });
/** @type {(of: {account: string, stream: string}, consumer: string) => Element} */
const consumerLink = ({ account, stream }, consumer) => link(consumer, { view: "consumer", acc: account, stream, consumer });

/**
 * Several servers may report one fault.
 * @type {(cluster: Cluster) => {finding: Finding, servers: string[]}[]}
 */
function mergeFindings({ servers, silent }) {
  /** @type {Map<string, {finding: Finding, servers: string[]}>} */
  const merged = new Map();
  for (const { findings, server_name } of servers) {
    for (const finding of findings) {
      const { kind, account, stream, consumer, about, cause } = finding;
      const key = JSON.stringify([kind, account, stream, consumer, about, stream || kind === "meta_leaderless" ? "" : cause]);
      merged.set(key, { finding: merged.get(key)?.finding || finding, servers: [...merged.get(key)?.servers || [], server_name] });
    }
  }
  const all = [...merged.values()];
  for (const { name, cause, advice } of silent) {
    if (!all.some(({ finding }) => finding.kind === "server_offline" && finding.about === name)) {
      const finding = { kind: "silent", severity: "warning", rank: Infinity, account: "", label: "", stream: "", consumer: "", about: name, advice };
      all.push({ finding: { ...finding, cause: `it ${cause}, so this page lacks its part` }, servers: [name] });
    }
  }
  /** @type {(finding: Finding) => string} */
  const place = ({ label, stream, consumer, about }) => [label, stream, consumer, about].join(" ");
  return all.sort((a, b) => Math.sign(a.finding.rank - b.finding.rank) || place(a.finding).localeCompare(place(b.finding)));
}

/** @type {(finding: Finding, servers: string[], alone: boolean) => Content[]} */
function subjectOf(finding, servers, alone) {
  const where = alone ? "" : (servers.length > 1 ? "Servers " : "Server ") + servers.sort().join(", ");
  const account = finding.label && finding.label !== "$G" ? " in account " + finding.label : "";
  if (finding.consumer) return ["Consumer ", consumerLink(finding, finding.consumer), " of ", streamLink(finding, finding.stream), account];
  if (finding.stream) return ["Stream ", streamLink(finding, finding.stream), account];
  if (finding.kind === "server_offline" || finding.kind === "meta_leaderless") return ["Cluster"];
  return [where || "This server", account];
}

/** @type {(kind: string, more: number) => Element} */
function furtherLine(kind, more) {
  const view = kind.startsWith("consumer") ? "consumers" : /^(stream|origin|replica)/.test(kind) ? "streams" : "";
  const text = `${exact(more)} more of the kind "${kind.replace("_", " ")}"`;
  return element("li", {}, view ? link(text, { view, sort: "fault", desc: "1" }) : text);
}

/**
 * The first view has all findings. Another has those of its stream or consumer, and the servers whose part it lacks.
 * @type {(cluster: Cluster, asked: URLSearchParams) => void}
 */
function showFindings(cluster, asked) {
  const all = mergeFindings(cluster), whole = asked.get("view") === "server", alone = !cluster.servers[0].cluster;
  /** @type {(kind: string) => number} a server sends only the first ones of each kind */
  const unsent = kind => sum(cluster.servers, from => (from.finding_counts[kind] || 0) - from.findings.filter(finding => finding.kind === kind).length);
  const kinds = [...new Set(all.map(({ finding }) => finding.kind))], total = all.length + sum(kinds, unsent);
  const shown = all.filter(({ finding }) => whole || finding.kind === "silent" || finding.kind === "server_offline" ||
    finding.stream === asked.get("stream") && finding.account === asked.get("acc") && [null, finding.consumer].includes(asked.get("consumer")));
  const lines = kinds.flatMap(kind => {
    const own = shown.filter(({ finding }) => finding.kind === kind), more = Math.max(0, own.length - LINES_OF_A_KIND) + (whole ? unsent(kind) : 0);
    return [...own.slice(0, LINES_OF_A_KIND).map(({ finding, servers }) => element("li", { class: finding.severity, "data-kind": kind },
      element("b", {}, finding.severity + " "), ...subjectOf(finding, servers, alone), ": " + finding.cause + ".", element("p", {}, finding.advice))),
    ...more ? [furtherLine(kind, more)] : []];
  });
  byId("findings").hidden = !whole && !lines.length;
  byId("findings").replaceChildren(element("h2", {}, "What is wrong"), lines.length ? element("ul", {}, ...lines) : nothing("Nothing."));
  showState(total ? exact(total) + (total === 1 ? " fault" : " faults") : "no faults", total > 0);
}

/** @type {(text: string, bad: boolean) => void} */
function showState(text, bad) {
  if (byId("state").textContent !== text) byId("state").textContent = text; // a screen reader says each change
  byId("state").className = bad ? "bad" : "";
  document.title = bad ? text + " · ringbus" : "ringbus";
}
