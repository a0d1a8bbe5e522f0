// accounts.js - the list of accounts. Each server sends its own part of every account, and the page adds the parts up.

const ADDED_UP = ["connections", "leafnodes", "streams", "unserved_streams", "consumers", "storage", "memory"];
const OF_SERVED_STREAMS = ["consumers", "storage", "memory"];

/**
 * All servers list the same accounts, so the counts of rows are those of one. The parts only add up in the order of the names.
 * @type {(cluster: Cluster, descending: boolean) => Merged}
 */
function mergeAccounts({ servers }, descending) {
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
    return { row, from: all[0].from };
  }).sort((a, b) => (a.row.order < b.row.order) === descending ? 1 : -1);
  /** @type {(key: "total" | "matched" | "before") => number} */
  const most = key => Math.max(...servers.map(from => from.table?.[key] || 0));
  return { total: most("total"), matched: most("matched"), before: most("before"), rows: rows.slice(0, PAGE_ROWS) };
}

/**
 * "3 of 10", in red from nine tenths on. A limit of bytes is shown with the figure that the server compares it to.
 * @type {(title: string, column: string, format?: (value: number) => string) => Column<Listed>}
 */
const useColumn = (title, column, format = count) => ({ title, kind: "n", cell: ({ row }) => {
  const limit = row["max_" + column], used = limit === null ? row[column] : row["counted_" + column] ?? row[column];
  if (used === null) return "off";
  const text = row.unserved_streams && OF_SERVED_STREAMS.includes(column) ? atLeast(used, format) : format(used);
  return limit === null ? text : (used > 0 && used >= 0.9 * limit ? wrong : String)(`${text} of ${format(limit)}`);
} });

/** @type {View} */
const accountsView = { tab: "accounts", list: { title: "Accounts", merge: mergeAccounts, columns: [
  { title: "Account", sort: "name", cell: ({ row }) => link(row.name, { view: row.streams ? "streams" : "connections", search: row.account }) },
  useColumn("Connections", "connections"), useColumn("Leaf nodes", "leafnodes"),
  { title: "In/s", kind: "n", cell: ({ row }) => perSecond(row.in_msgs) }, { title: "Out/s", kind: "n", cell: ({ row }) => perSecond(row.out_msgs) },
  useColumn("Streams", "streams"), useColumn("Consumers", "consumers"), useColumn("Disk", "storage", size), useColumn("Memory", "memory", size),
  { title: "Other limits", kind: "w", cell: ({ row }) => row.limits },
] } };
