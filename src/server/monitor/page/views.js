// views.js - the lists of streams, consumers and connections, and the view of one of each.

/** @type {(title: string, sort: string, cell?: (row: Row) => Content) => Column<Listed>} */
const textColumn = (title, sort, cell = row => row[sort]) => ({ title, sort, cell: ({ row }) => cell(row) });
/** @type {(title: string, sort: string, format?: (value: number) => string) => Column<Listed>} */
const numberColumn = (title, sort, format = count) => ({ title, sort, kind: "n", cell: ({ row }) => known(row[sort], format) });
/** @type {(title: string, column: string) => Column<Listed>} */
const rateColumn = (title, column) => ({ title, kind: "n", cell: listed => perSecond(rateOf(listed, column)) });
/** @type {Column<Listed>} */
const faultColumn = { title: "What is wrong", sort: "fault", kind: "w", cell: ({ row }) => wrong(row.fault) };
/** @type {(row: Row) => Content} */
const consumersOf = row => row.consumers !== null && row.max_consumers ? ofLimit(count(row.consumers), row.consumers, row.max_consumers, count) : known(row.consumers);
/** @type {(row: Row) => {account: string, stream: string}} */
const placeOf = row => ({ account: row.account, stream: row.stream });

const consumerColumns = [
  textColumn("Consumer", "name", row => consumerLink(placeOf(row), row.name)), textColumn("Stream", "stream", row => streamLink(placeOf(row), row.stream)),
  textColumn("Account", "label"), numberColumn("To deliver", "pending"), numberColumn("To ack", "ack_pending"), numberColumn("Redelivered", "redelivered"),
  numberColumn("Pulls", "waiting"), numberColumn("Deliveries", "delivered"), rateColumn("Out/s", "delivered"), faultColumn,
];

/**
 * What the leader says, or else any replica.
 * @type {(cluster: Cluster) => (Listed & {detail: NonNullable<Data["detail"]>}) | undefined}
 */
function leading({ servers }) {
  const from = servers.find(one => one.detail?.leads) || servers.find(one => one.detail);
  return from?.detail && { from, row: from.detail.row, detail: from.detail };
}

/**
 * The leader knows what each replica lacks, and each server the figures of its own.
 * @type {(cluster: Cluster, figures: [string, string, ((value: number) => string)?][]) => Element}
 */
function replicasSection(cluster, figures) {
  const lead = leading(cluster), replicas = lead?.detail.replicas || [{ name: lead?.from.server_name || "" }];
  /** @type {(replica: Replica) => Row | undefined} */
  const own = ({ name }) => cluster.servers.find(one => one.server_name === name)?.detail?.row;
  /** @type {Column<Replica>[]} */
  const columns = figures.map(([title, column, format = exact]) => ({ title, kind: "n", cell: replica => known(own(replica)?.[column] ?? null, format) }));
  return section("replicas", "Replicas", table([
    { title: "Server", cell: ({ name }) => link(name, { view: "server", server: name }) },
    { title: "State", cell: replica => replica.offline ? wrong("offline") : replica.name === lead?.row.leader ? "leader" : lead?.row.leader ? "follower" : wrong("without a leader") },
    { title: "Entries behind", kind: "n", cell: ({ lag }) => known(lag ?? (lead?.detail.replicas ? null : 0), exact) }, ...columns,
  ], replicas, ""));
}

/** @type {(cluster: Cluster, asked: URLSearchParams) => Element[]} */
function streamParts(cluster, asked) {
  const lead = leading(cluster);
  if (!lead) return [title(`No server ${cluster.partial ? "that answers " : ""}has a stream ${asked.get("stream")}`, "in account " + asked.get("acc"))];
  const { row, detail } = lead, stored = rateOf(lead, "last_seq"), delivered = rateOf(lead, "delivered"), origins = detail.mirror ? [detail.mirror] : detail.sources || [];
  /** @type {[string, string][]} */
  const inBucket = row.remote_bytes || row.upload_lag ? [[size(row.remote_bytes), "in the bucket"], [count(row.upload_lag), "messages to upload"]] : [];
  return [
    title("Stream " + row.name, "in account " + row.label),
    tiles([[perSecond(stored), "stored / s"], [perSecond(delivered), "delivered / s"], [known(row.messages), "messages"],
      [known(row.local_bytes ?? row.bytes, size), row.storage === "file" ? "on disk" : "in memory"], ...inBucket, [known(row.consumers), "consumers"]]),
    chart("rates", "Messages per second", { stored: lastHour(cluster, lead, "last_seq", true), delivered: lastHour(cluster, lead, "delivered", true) }, count),
    chart("level", "Size", { bytes: lastHour(cluster, lead, "bytes", false) }, size),
    replicasSection(cluster, [["Messages", "messages"], ["Last sequence", "last_seq"], ["Size", "bytes", size]]),
    ...origins.length ? [section("origins", detail.mirror ? "Mirror" : "Sources", table([
      { title: "Origin", cell: one => one.name }, { title: "Filter", cell: one => one.filter_subject || "" }, { title: "Lag", kind: "n", cell: one => known(one.active < 0 || one.error || !detail.leads ? null : one.lag, exact) },
      { title: "Last contact", kind: "n", cell: one => one.active < 0 ? "never" : time(one.active) + " ago" },
      { title: "What is wrong", kind: "w", cell: one => wrong(one.error?.description) },
    ], origins, ""))] : [],
    section("config", "Configuration", facts(flattened(detail.config || {})), { half: true }),
    section("progress", "State", detail.state ? facts(flattened(detail.state)) : nothing("No server serves it."), { half: true }),
  ];
}

/** @type {(cluster: Cluster, asked: URLSearchParams) => Element[]} */
function consumerParts(cluster, asked) {
  const lead = leading(cluster);
  if (!lead) return [title(`No server ${cluster.partial ? "that answers " : ""}serves a consumer ${asked.get("consumer")}`, "of ", streamLink({ account: asked.get("acc") || "" }, asked.get("stream") || ""))];
  const { row } = lead, { config, cluster: _, name: __, stream_name: ___, ...state } = lead.detail.info || {};
  const delivered = rateOf(lead, "delivered"), again = rateOf(lead, "redeliveries");
  return [
    title("Consumer " + row.name, "of ", streamLink(placeOf(row), row.stream), " in account " + row.label),
    tiles([[perSecond(delivered), "delivered / s"], [perSecond(again), "redelivered / s", Boolean(again)], [perSecond(rateOf(lead, "ack_floor")), "ack floor's advance / s"],
      [known(row.pending), "to deliver"], [count(row.ack_pending), "to acknowledge"], [known(row.waiting), "pulls waiting"]]),
    chart("rates", "Messages per second", { delivered: lastHour(cluster, lead, "delivered", true), redelivered: lastHour(cluster, lead, "redeliveries", true) }, count),
    chart("level", "Backlog", backlogCurves(cluster, lead), count),
    replicasSection(cluster, [["Deliveries", "delivered"], ["Ack floor", "ack_floor"]]),
    section("config", "Configuration", facts(flattened(config || {})), { half: true }),
    section("progress", "State", facts(flattened(lead.detail.leads ? state : { ...state, num_pending: "unknown", num_waiting: "unknown" })), { half: true }),
  ];
}

/** @type {(row: Row) => string} */
const clientOf = row => [row.protocol === "nats" ? "" : row.protocol, row.client, row.tls && "tls"].filter(Boolean).join(" ");

/** @type {(cluster: Cluster, asked: URLSearchParams) => Element[]} */
function connectionParts({ servers }, asked) {
  const from = servers.find(one => one.connection), row = from?.connection;
  const server = asked.get("server");
  if (server && !servers.some(one => one.server_name === server)) return [title(`Server ${server} gives no answer`, `so nothing is known of its connection ${asked.get("cid")}`)];
  if (!from || !row) return [title(`The server does not remember the connection ${asked.get("cid")}`)];
  const incoming = rateOf({ row, from }, "in_msgs"), outgoing = rateOf({ row, from }, "out_msgs");
  return [
    title("Connection " + row.name, "on " + row.server),
    section("facts", "Client", facts([
      ["Id", String(row.cid)], ["Account", row.label], ["User", row.user], ["Address", row.address], ["Protocol", row.protocol], ["Library", row.client],
      ["TLS", row.tls && row.tls + " " + row.cipher], ["Uptime", age(row.end_ms - row.start_ms)], ["Idle", age(row.end_ms - row.active_ms)],
      ["RTT", row.rtt_ns ? time(row.rtt_ns) : ""], ["Closed", row.closed && `${age(Date.parse(from.now) - row.end_ms)} ago: ${row.closed}`], ["Pending", size(row.pending)],
      ["In", `${count(row.in_msgs)} messages, ${size(row.in_bytes)}`], ["Out", `${count(row.out_msgs)} messages, ${size(row.out_bytes)}`],
      ["Held back", row.held_by && `for ${time(row.held_ns)} by ${row.held_by}`], ["Held back in all", row.held_total_ns ? time(row.held_total_ns) : ""],
    ]), { half: true }),
    chart("rates", "Messages per second", { in: record(row.id + "in", incoming), out: record(row.id + "out", outgoing) }, count),
  ];
}

/** @type {Map<string, View>} */
const views = new Map(Object.entries({
  server: { tab: "server", parts: serverParts },
  streams: { tab: "streams", list: { title: "Streams", columns: [
    textColumn("Stream", "name", row => streamLink(placeOf(row), row.name)), textColumn("Account", "label"), textColumn("Leader", "leader"),
    textColumn("Replicas", "replicas"), textColumn("Storage", "storage"), numberColumn("Messages", "messages"), numberColumn("Size", "bytes", size),
    { ...numberColumn("Consumers", "consumers"), cell: (/** @type {Listed} */ { row }) => consumersOf(row) }, rateColumn("In/s", "last_seq"), rateColumn("Out/s", "delivered"), faultColumn,
  ] } },
  stream: { tab: "streams", parts: streamParts, list: { title: "Consumers", columns: consumerColumns.filter(({ sort }) => sort !== "stream" && sort !== "label"),
    lacksRows: cluster => leading(cluster)?.row.consumers === null || cluster.partial && !leading(cluster)?.detail.leads } },
  consumers: { tab: "consumers", list: { title: "Consumers", columns: consumerColumns, lacksRows: hasUnservedStreams } },
  consumer: { tab: "consumers", parts: consumerParts },
  accounts: accountsView,
  connections: { tab: "connections", list: { title: "Connections", sort: "in_msgs", columns: [
    textColumn("Connection", "name", connectionLink), textColumn("Server", "server"), textColumn("Account", "label"), textColumn("User", "user"),
    textColumn("Address", "address"), textColumn("Client", "client", clientOf), numberColumn("Subs", "subscriptions"), numberColumn("Pending", "pending", size),
    numberColumn("In", "in_msgs"), numberColumn("Out", "out_msgs"), rateColumn("In/s", "in_msgs"), rateColumn("Out/s", "out_msgs"),
    numberColumn("RTT", "rtt_ns", ns => ns ? time(ns) : ""), { ...textColumn("Connected", "start_ms", row => age(row.end_ms - row.start_ms) + " ago"), kind: /** @type {const} */ ("n") },
  ] } },
  connection: { tab: "connections", parts: connectionParts, list: { title: "Subscriptions", sort: "msgs", columns: [
    { ...textColumn("Subject", "subject"), kind: /** @type {const} */ ("w") }, textColumn("Queue", "queue"), numberColumn("Messages", "msgs"), rateColumn("Out/s", "msgs"),
  ] } },
}));
