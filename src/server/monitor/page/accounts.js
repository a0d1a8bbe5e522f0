// accounts.js - the list of accounts. Each server sends its own part of every account, and the page adds the parts up.

const ADDED_UP = ["connections", "leafnodes", "streams", "unserved_streams", "consumers", "storage", "memory"];
const OF_SERVED_STREAMS = ["consumers", "storage", "memory"];

/**
 * All servers list the same accounts, so the counts of rows are those of one. The parts only add up in the order of the names.
 * @type {(cluster: Cluster, descending: boolean) => Merged}
 */
function mergeAccounts({ servers, partial }, descending) {
  /** @type {Map<string, Listed[]>} */
  const parts = new Map();
  for (const from of servers) for (const row of from.table?.rows || []) parts.set(row.id, [...parts.get(row.id) || [], { row, from }]);
  const rows = [...parts.values()].map(all => {
    const row = { ...(all.find(part => part.row.streams !== null) || all[0]).row };
    for (const column of ADDED_UP) row[column] = row[column] === null ? null : sum(all, part => part.row[column]);
    for (const column of ["in_msgs", "out_msgs"]) {
      const rates = all.map(part => rateOf(part, column));
      row[column] = rates.includes(undefined) ? undefined : sum(rates, one => one);
    }
    row.partial = partial;
    row.held_users = all.filter(part => part.row.held_users).map(({ row, from }) => row.held_users + (from.cluster ? " on " + from.server_name : "")).join("; ");
    return { row, from: all[0].from };
  }).sort((a, b) => (a.row.order < b.row.order) === descending ? 1 : -1);
  /** @type {(key: "total" | "matched" | "before") => number} */
  const most = key => Math.max(...servers.map(from => from.table?.[key] || 0));
  return { total: most("total"), matched: most("matched"), before: most("before"), rows: rows.slice(0, PAGE_ROWS) };
}

/**
 * A limit of bytes is shown with the figure that the server compares it to. The limit of consumers is one of each stream.
 * @type {(title: string, column: string, format?: (value: number) => string) => Column<Listed>}
 */
const useColumn = (title, column, format = count) => ({ title, kind: "n", cell: ({ row }) => {
  const limit = column === "consumers" ? null : row["max_" + column], used = limit === null ? row[column] : row["counted_" + column] ?? row[column];
  if (used === null) return "off";
  const text = row.partial || row.unserved_streams && OF_SERVED_STREAMS.includes(column) ? atLeast(used, format) : format(used);
  return limit === null ? text : ofLimit(text, used, limit, format);
} });

/** @type {(title: string, column: string) => Column<Listed>} */
const trafficColumn = (title, column) => ({ title, kind: "n", cell: ({ row }) => perSecond(row[column], value => row.partial ? atLeast(value, count) : count(value)) });

/** @type {View} */
const accountsView = { tab: "accounts", list: { title: "Accounts", merge: mergeAccounts, columns: [
  { title: "Account", sort: "name", cell: ({ row }) => link(row.name, { view: row.streams ? "streams" : "connections", acc: row.account }) },
  useColumn("Connections", "connections"), useColumn("Leaf nodes", "leafnodes"),
  trafficColumn("In/s", "in_msgs"), trafficColumn("Out/s", "out_msgs"),
  useColumn("Streams", "streams"), useColumn("Consumers", "consumers"), useColumn("Disk", "storage", size), useColumn("Memory", "memory", size),
  { title: "Held back by a rate", kind: "w", cell: ({ row }) => row.held_users && heldLink({ account: row.account }, row.held_users) },
  { title: "Other limits", kind: "w", cell: ({ row }) => row.limits },
] } };
