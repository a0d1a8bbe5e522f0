// servers.js - the first view: sums of the cluster, its servers, and the traffic, links and shards of one of them.

/** @type {(from: Data, key: "in_msgs" | "out_msgs" | "in_bytes" | "out_bytes") => number | undefined} */
const traffic = (from, key) => rate(from, key, from[key]);

/** @type {(cluster: Cluster) => Element} */
function clusterTiles(cluster) {
  const { servers, partial } = cluster;
  /** @type {(value: number, format?: (value: number) => string) => string} */
  const added = (value, format = count) => partial ? atLeast(value, format) : format(value);
  /** @type {(key: Parameters<typeof traffic>[1], format: (value: number) => string) => string} */
  const all = (key, format) => servers.map(from => traffic(from, key)).includes(undefined) ? "–" : added(sum(servers, from => traffic(from, key)), format);
  const slow = sum(servers, from => from.slow_consumers), homes = servers.flatMap(from => from.jetstream || []);
  const incomplete = partial || hasUnservedStreams(cluster);
  /** @type {(key: "led_consumers" | "led_messages" | "storage" | "pending" | "ack_pending", format?: (value: number) => string) => string} */
  const total = (key, format = count) => incomplete ? atLeast(sum(homes, js => js[key]), format) : format(sum(homes, js => js[key]));
  /** @type {[string, string][]} */
  const jetstream = [
    [added(sum(homes, js => js.led_streams)), "streams served"], [total("led_consumers"), "consumers"], [total("led_messages"), "messages stored"],
    [total("storage", size), "on disk"], [total("pending"), "to deliver"], [total("ack_pending"), "to acknowledge"],
  ];
  return tiles([
    [all("in_msgs", count), "messages in / s"], [all("out_msgs", count), "messages out / s"], [all("in_bytes", size), "in / s"], [all("out_bytes", size), "out / s"],
    [added(sum(servers, from => from.connections)), "connections"], [added(sum(servers, from => from.subscriptions)), "subscriptions"],
    [added(slow), "slow consumers", slow > 0], ...homes.length ? jetstream : [],
  ]);
}

/** @type {(cluster: Cluster) => Element} */
function serversSection({ servers, silent, gone }) {
  const meta = servers.flatMap(from => from.jetstream?.meta || [])[0], members = meta?.replicas || [];
  const names = [...new Set([...servers.map(from => from.server_name), ...silent.map(({ name }) => name), ...gone, ...members.map(({ name }) => name)])];
  const items = names.sort().map(name => ({ name, from: servers.find(from => from.server_name === name), member: members.find(one => one.name === name) }));
  /** @type {(title: string, cell: (from: Data) => string) => Column<typeof items[0]>} */
  const figure = (title, cell) => ({ title, kind: "n", cell: ({ from }) => from ? cell(from) : "" });
  return section("servers", "Servers", table([
    { title: "Server", cell: ({ name, from }) => from ? link(name, { view: "server", server: name }) : name },
    { title: "State", cell: ({ name, from, member }) => !from ? (member?.offline ? wrong("offline") : silent.some(one => one.name === name) || gone.includes(name) ? wrong("no answer") : "in another cluster")
      : !from.accepting ? wrong("takes no clients") : name === meta?.leader ? "meta leader" : member && !member.current ? "behind" : "running" },
    figure("Version", from => from.ringbus_version), figure("Up", from => age(Date.parse(from.now) - Date.parse(from.start))),
    figure("CPU", from => Math.round(from.cpu) + " %"), figure("Memory", from => size(from.mem)), figure("Conns", from => count(from.connections)),
    figure("In/s", from => perSecond(traffic(from, "in_msgs"))), figure("Out/s", from => perSecond(traffic(from, "out_msgs"))),
    figure("Streams led", from => from.jetstream ? count(from.jetstream.led_streams) : ""),
    figure("On disk", from => from.jetstream ? size(from.jetstream.storage) + " of " + size(from.jetstream.max_storage) : ""),
    ...meta ? [{ ...figure("Leader transfers", from => Object.entries(from.jetstream?.meta?.leader_moves || {}).map(([reason, moves]) => `${reason} ${count(moves)}`).join(", ")),
      kind: /** @type {const} */ ("w") }] : [],
  ], items, ""));
}

/**
 * Only the asked server sends its past. The curves of another begin when the page first shows it.
 * @type {(from: Data) => Element[]}
 */
function serverCharts(from) {
  const past = from.history;
  /** @type {(key: Parameters<typeof traffic>[1]) => Point[]} */
  const rates = key => past ? growth(past, key) : record(from.server_id + key, traffic(from, key));
  return [
    chart("msgs", "Messages of clients per second", { in: rates("in_msgs"), out: rates("out_msgs") }, count),
    chart("bytes", "Bytes of clients per second", { in: rates("in_bytes"), out: rates("out_bytes") }, size),
    ...past && from.jetstream ? [chart("stored", "JetStream messages per second", { published: growth(past, "js_published"), delivered: growth(past, "js_delivered") }, count)] : [],
    chart("clients", "Connections", { open: past ? levels(past, "connections") : record(from.server_id + "connections", from.connections) }, count),
  ];
}

const SAMPLE_MSGS = 64; // the server counts one in so many messages of a subject

/**
 * The rate of a sampled subject, over the shortest time that has enough samples. Without a new sample it is only an upper bound.
 * @type {(key: string, msgs: number) => {value: number, isBound: boolean} | undefined}
 */
function sampledRate(key, msgs) {
  const points = record(key, msgs), [ms, before] = points.filter(([, one]) => msgs - one >= 16 * SAMPLE_MSGS).pop() || points[0];
  return ms < RATE_MS ? undefined : { value: Math.max(msgs - before, SAMPLE_MSGS) * 1000 / ms, isBound: msgs <= before };
}

/** @type {(from: Data) => Element} */
function subjectsSection(from) {
  const items = (from.subjects || []).map(one => ({ ...one, rate: sampledRate(JSON.stringify([from.server_id, one.account, one.subject]), one.msgs) }))
    .sort((a, b) => (b.rate?.isBound === false ? b.rate.value : 0) - (a.rate?.isBound === false ? a.rate.value : 0) || b.msgs - a.msgs).slice(0, 12);
  /** @type {(one: typeof items[0], factor: number, format: (value: number) => string) => string} */
  const perSampledSecond = ({ rate }, factor, format) => (rate?.isBound ? "< " : "") + perSecond(rate && rate.value * factor, format);
  const most = Math.max(1, ...items.map(({ msgs }) => msgs));
  /** @type {(share: number) => string} */
  const bar = share => `background:linear-gradient(90deg, var(--bar) ${share}%, transparent ${share}%)`;
  return section("subjects", "Subjects with most traffic", table([
    { title: "Subject", cell: one => element("span", { class: "bar", style: bar(100 * one.msgs / most) }, one.subject) },
    { title: "Account", cell: one => one.account },
    { title: "Msgs/s", kind: "n", cell: one => perSampledSecond(one, 1, count) }, { title: "Bytes/s", kind: "n", cell: one => perSampledSecond(one, one.bytes / one.msgs, size) },
    { title: "Messages", kind: "n", cell: one => count(one.msgs) }, { title: "Bytes", kind: "n", cell: one => size(one.bytes) },
  ], items, "No subject has had many messages yet."), { legend: ["from clients and links; sampled"] });
}

/** @type {(row: Row) => Element} */
const connectionLink = row => link(row.name, { view: "connection", server: row.server, cid: row.cid });

/** @type {(from: Data) => Element[]} */
function linkSections(from) {
  /** @type {(title: string, cell: (one: Link) => string) => Column<Link>} */
  const figure = (title, cell) => ({ title, kind: "n", cell });
  /** @type {Column<Link>} */
  const address = { title: "Address", cell: one => one.address || (one.ip.includes(":") ? `[${one.ip}]` : one.ip) + ":" + one.port };
  const subs = figure("Subs", one => count(one.subscriptions)), uptime = figure("Uptime", one => one.uptime);
  const flow = [figure("Pending", one => size(one.pending_size ?? one.pending_bytes ?? one.pending)), figure("In", one => size(one.in_bytes)),
    figure("Out", one => size(one.out_bytes)), // "0s" says that no time was measured
    figure("RTT", one => one.rtt_ns ? time(one.rtt_ns) : !one.rtt || one.rtt === "0s" ? "" : one.rtt.replace(/(\.\d)\d+/, "$1").replace(/([nµm]?s)$/, " $1"))];
  const routes = (from.routez?.routes || []).sort((a, b) => a.remote_name.localeCompare(b.remote_name) || a.rid - b.rid);
  const lanes = (from.routez?.lanes || []).sort((a, b) => a.remote_name.localeCompare(b.remote_name) || a.kind.localeCompare(b.kind));
  const gateways = [...Object.entries(from.gatewayz?.outbound_gateways || {}).map(([name, { connection }]) => ({ ...connection, name, way: "outbound" })),
    ...Object.entries(from.gatewayz?.inbound_gateways || {}).flatMap(([name, list]) => list.map(({ connection }) => ({ ...connection, name, way: "inbound" })))];
  /** @type {Column<Link>} */
  const server = { title: "Server", cell: one => one.remote_name };
  const leafs = from.leafs;
  return [
    ...from.cluster ? [section("routes", "Routes", table([server, { title: "Account", cell: one => one.account || "" }, address, subs,
      figure("In/s", one => perSecond(rate(from, "in" + one.rid, one.in_msgs))), figure("Out/s", one => perSecond(rate(from, "out" + one.rid, one.out_msgs))),
      ...flow, uptime], routes, "No other server is there."))] : [],
    ...lanes.length ? [section("lanes", "Replication links", table([server, { title: "Kind", cell: one => one.kind }, figure("Conns", one => count(one.connections)),
      figure("Refused", one => count(one.refused)), ...flow], lanes, ""), { legend: ["entries of streams, votes of elections, snapshots, and notes: requests between servers"] })] : [],
    ...from.gatewayz?.name ? [section("gateways", "Gateways", table([{ title: "Cluster", cell: one => one.name }, { title: "Direction", cell: one => one.way },
      address, subs, ...flow, uptime], gateways, "No other cluster is connected."))] : [],
    ...leafs?.total ? [section("leafs", "Leaf nodes", table([{ title: "Server", cell: one => connectionLink(/** @type {Row} */ (one)) },
      { title: "Its role", cell: one => one.role }, { title: "Account", cell: one => one.label }, address, subs, ...flow], leafs.rows, ""),
    { legend: [link(`the ${leafs.rows.length} busiest of ${exact(leafs.total)}`, { view: "connections", search: "leaf node" })] })] : [],
  ];
}

/** @type {(from: Data) => Element} */
function shardsSection(from) {
  const items = (from.shards || []).map((shard, index) => ({ shard, index }));
  /** @type {(title: string, key: string, format?: (value: number) => string) => Column<typeof items[0]>} */
  const figure = (title, key, format = count) => ({ title, kind: "n", cell: ({ shard }) => format(shard[key]) });
  /** @type {(title: string, key: "loop_ns" | "delivery_ns") => Column<typeof items[0]>[]} */
  const quantiles = (title, key) => /** @type {const} */ (["p50", "p99"]).map(part => ({ title: `${title} ${part}`, kind: "n", cell: ({ shard }) => shard[key]?.count ? time(shard[key][part]) : "–" }));
  const load = items.some(({ shard }) => shard.moves) ? [figure("Load", "load_percent", value => `${value || 0} %`)] : [];
  return section("shards", "Shards", table([{ title: "Shard", cell: ({ index }) => String(index) }, ...load, figure("Conns", "connections"), figure("Subs", "subscriptions"),
    figure("Msgs in", "in_msgs"), figure("Msgs out", "out_msgs"), ...quantiles("Loop", "loop_ns"), ...quantiles("Delivery", "delivery_ns"),
    figure("Slow", "slow_consumers"), figure("Memory", "memory_used", size)], items, ""));
}

const MOVE_REASONS = { busy: "the shard was busy", light: "another shard had time for them", near: "their messages came from another shard", given_up: "given up: they have stayed" };

/** @type {(from: Data) => Element[]} */
function movesSections(from) {
  const items = (from.shards || []).flatMap(({ moves }, index) => Object.entries(MOVE_REASONS).map(([key, reason]) =>
    ({ index, reason, streams: moves?.stream[key] || 0, conns: moves?.connection[key] || 0 }))).filter(item => item.streams + item.conns > 0);
  return items.length === 0 ? [] : [section("moves", "Moves between shards", table([{ title: "From shard", cell: item => String(item.index) }, { title: "Reason", cell: item => item.reason },
    { title: "Streams", kind: "n", cell: item => count(item.streams) }, { title: "Conns", kind: "n", cell: item => count(item.conns) }], items, ""))];
}

/** @type {(from: Data) => Element[]} */
function throttledSections({ throttled }) {
  return throttled?.total ? [section("throttled", "Held back by rate limits", table([
    { title: "Connection", cell: connectionLink }, { title: "Account", cell: row => row.label }, { title: "User", cell: row => row.user },
    { title: "Limit", kind: "w", cell: row => row.held_by }, { title: "For", kind: "n", cell: row => time(row.held_ns) },
    { title: "In all", kind: "n", cell: row => time(row.held_total_ns) },
  ], throttled.rows, ""), { legend: [link(`${throttled.rows.length} of ${exact(throttled.total)}`, { view: "connections", search: "max_publish" })] })] : [];
}

/** @type {(cluster: Cluster, asked: URLSearchParams) => Element[]} */
function serverParts(cluster, asked) {
  const from = cluster.servers.find(one => one.shards), whole = [clusterTiles(cluster), serversSection(cluster)];
  if (!from) return [...whole, title(`Server ${asked.get("server")} gives no answer`)];
  const slow = section("slow", "Slow consumers", table([
    { title: "Connection", cell: connectionLink },
    { title: "State", kind: "w", cell: row => row.closed ? `closed ${age(Date.parse(from.now) - row.end_ms)} ago: ${row.closed}` : "behind" },
    { title: "Address", cell: row => row.address }, { title: "Pending", kind: "n", cell: row => size(row.pending) },
  ], from.slow?.rows || [], "None: every connection takes its messages."));
  return [...whole, ...from.cluster ? [title("Server " + from.server_name)] : [], ...serverCharts(from), subjectsSection(from), slow, ...throttledSections(from), ...linkSections(from),
    shardsSection(from), ...movesSections(from)];
}
