// cluster.js - asks for the cluster's answers, merges their tables, and remembers counters to tell rates.

const PAGE_ROWS = 100, PERIOD_MS = 2000;
const RATE_MS = 1000; // a rate over a shorter time would jump
const GAP_MS = 10000;

/** The server has understood the request, and refuses it. */
class BadAddress extends Error {}

/** @type {Set<string>} */
const seenServers = new Set();

/** @type {(query: URLSearchParams, signal: AbortSignal) => Promise<Cluster>} */
async function askCluster(query, signal) {
  const response = await fetch(location.pathname + "z?" + query, { cache: "no-store", signal });
  if (response.status === 400) throw new BadAddress(await response.text());
  if (!response.ok) throw new Error(response.status + " " + await response.text());
  /** @type {Answer[]} */
  const answers = (await response.json()).servers;
  const servers = answers.flatMap(({ answer }) => answer?.data ? [answer.data] : []);
  const silent = answers.filter(({ answer }) => !answer?.data).map(({ name, answer, problem, advice }) =>
    ({ name, cause: problem || "answers with an error: " + answer?.error?.description, advice: advice || "Its log may say more." }));
  const gone = servers[0].cluster ? [...seenServers].filter(seen => !answers.some(({ name }) => name === seen)) : [];
  for (const { name } of answers) seenServers.add(name);
  const isCut = servers.some(({ finding_counts }) => finding_counts.server_offline || finding_counts.route_missing);
  return { servers, silent, gone, partial: isCut || silent.length + gone.length > 0 };
}

/** @type {<T>(items: T[], of: (item: T) => number | undefined) => number} */
const sum = (items, of) => items.reduce((total, item) => total + (of(item) || 0), 0);

/** @type {(cluster: Cluster) => boolean} */
const hasUnservedStreams = ({ servers }) => servers.some(from => from.jetstream?.unserved_streams);

/**
 * Each server has sent the first rows of its part, so the first rows of the whole are among them (table.h).
 * @type {(cluster: Cluster, descending: boolean) => Merged}
 */
function mergeTables({ servers }, descending) {
  const all = servers.flatMap(from => (from.table?.rows || []).map(row => ({ row, from })));
  const rows = [...new Map(all.map(listed => [listed.row.id, listed])).values()]; // two servers list a stream while its lead moves
  rows.sort((a, b) => (a.row.order < b.row.order) === descending ? 1 : -1);
  return {
    total: sum(servers, from => from.table?.total), matched: sum(servers, from => from.table?.matched),
    before: sum(servers, from => from.table?.before), rows: rows.slice(0, PAGE_ROWS),
  };
}

/** @type {Map<string, {at: number, value: number, rate?: number, used: number}>} */
const counters = new Map();
/** @type {Map<string, [number, number][]>} the time and value of each point */
const curves = new Map();

/**
 * The growth of a server's counter per second; undefined until it has been seen twice.
 * @type {(from: Data, key: string, value: number) => number | undefined}
 */
function rate(from, key, value) {
  const name = from.server_id + " " + key, at = Date.parse(from.now), last = counters.get(name);
  const fresh = !last ? { at, value } : at - last.at < RATE_MS ? last : { at, value, rate: Math.max(0, value - last.value) * 1000 / (at - last.at) };
  const kept = { rate: undefined, ...fresh, used: performance.now() };
  counters.set(name, kept);
  return kept.rate;
}
/** @type {(listed: Listed, column: string) => number | undefined} */
const rateOf = ({ row, from }, column) => row[column] === null ? undefined : rate(from, row.id + column, row[column]);

/**
 * Adds a value to a curve that the page keeps while it shows it, and returns the curve. After a gap the curve begins anew.
 * @type {(key: string, value: number | undefined) => Point[]}
 */
function record(key, value) {
  const now = performance.now(), kept = curves.get(key) || [];
  const points = kept.length && now - kept[kept.length - 1][0] < GAP_MS ? kept : [];
  if (value !== undefined) points.push([now, value]);
  curves.set(key, points.filter(([at]) => now - at <= SPAN_MS));
  return (curves.get(key) || []).map(([at, one]) => [now - at, one]);
}

function forgetOld() {
  const now = performance.now();
  for (const [key, { used }] of counters) if (now - used > 30000) counters.delete(key);
  for (const [key, points] of curves) if (!points.some(([at]) => now - at <= SPAN_MS)) curves.delete(key);
}
