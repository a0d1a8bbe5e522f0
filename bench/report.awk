# report.awk - JSON lines of ringbus_load -> tables of medians beside the targets. POSIX awk.
# With -v page=1 it writes the one table of results/README.md.

BEGIN {
    baseline = "nats-server"
    PLAIN = "plain"
    CONTEXT = "context"
    RELAY_TARGET = 1.3
    SPACE_TARGET = 1.25
}

function add_name(list, seen, name,    n) {
    if (!(name in seen)) {
        n = ++list[0]
        list[n] = name
        seen[name] = n
    }
}

function text_of(line, key,    start) {
    start = index(line, "\"" key "\":\"")
    if (start == 0) {
        return ""
    }
    line = substr(line, start + length(key) + 4)
    return substr(line, 1, index(line, "\"") - 1)
}

/^\{"scenario":"[^"]*","skipped"/ {
    skips = skips "- " text_of($0, "scenario") ": " text_of($0, "skipped") "\n"
    next
}

/^\{/ {
    server = text_of($0, "server")
    scenario = text_of($0, "scenario")
    add_name(servers, server_seen, server)
    add_name(scenarios, scenario_seen, scenario)
    if ($0 !~ /"ok":true/) {
        failed[server, scenario]++
        failures[++failure_count] = "- " scenario ", " server ": " text_of($0, "error")
        next
    }
    round = ++rounds[server, scenario]
    field_count = split(substr($0, 2, length($0) - 2), fields, ",")
    for (i = 1; i <= field_count; i++) {
        if (split(fields[i], pair, ":") == 2 && pair[2] ~ /^-?[0-9.]+$/) {
            key = substr(pair[1], 2, length(pair[1]) - 2)
            value[server, scenario, key, round] = pair[2] + 0
            if (!((scenario, key) in key_seen)) {
                key_seen[scenario, key] = 1
                keys[scenario] = keys[scenario] " " key
            }
        }
    }
}

# The sorted values of a metric in sorted[1..n]; returns n.
function sort_values(server, scenario, key,    n, i, j, one) {
    n = 0
    for (i = 1; i <= rounds[server, scenario]; i++) {
        if ((server, scenario, key, i) in value) {
            one = value[server, scenario, key, i]
            for (j = ++n; j > 1 && sorted[j - 1] > one; j--) {
                sorted[j] = sorted[j - 1]
            }
            sorted[j] = one
        }
    }
    return n
}

# "" when there is none.
function median(server, scenario, key,    n) {
    n = sort_values(server, scenario, key)
    if (n == 0) {
        return ""
    }
    return n % 2 == 1 ? sorted[(n + 1) / 2] : (sorted[n / 2] + sorted[n / 2 + 1]) / 2
}

function number(x) {
    if (x == "") {
        return "-"
    }
    if (x >= 100 || x <= -100 || x == int(x)) {
        return sprintf("%.0f", x)
    }
    return x >= 10 ? sprintf("%.1f", x) : sprintf("%.2f", x)
}

# As ratio_target, of JetStream.
function stored_target(scenario, key) {
    if (scenario ~ /^js_pub_always_[0-9][0-9]/) {
        return 0.0333 # of us per message: 30 times the acknowledgements
    }
    if (scenario ~ /^js_pub_(file|lazy)_[0-9][0-9]/ && key == "cpu_ns_per_msg") {
        return 0.4
    }
    if (scenario ~ /^js_(pub_memory|pull|ordered|kv_get)/) {
        return 0.3333
    }
    if (scenario ~ /^js_kv_always_[0-9][0-9]/) {
        return 0.1
    }
    if (key == "quiet_mib") {
        return SPACE_TARGET
    }
    return scenario == "js_filter" ? 0.02 : 1.0
}

# As ratio_target, across servers.
function cluster_target(scenario, key) {
    if (scenario ~ /always_1$/) {
        return 0.6667 # of us per message
    }
    if (scenario ~ /js_pub_always/) {
        return 0.3333
    }
    if (scenario ~ /js_pub_file/) {
        return key == "cpu_ns_per_msg" ? 0.4 : 0.6667
    }
    if (scenario == "cluster_latency") {
        return key == "p99_us" ? 0.5 : 1.0
    }
    if (scenario == "cluster_join" || key == "create_s") {
        return 0.5
    }
    if (key == "quiet_mib") {
        return SPACE_TARGET
    }
    if (key == "restart_s") {
        return 0.2
    }
    return scenario ~ /^cluster_(fan|mem)/ ? 0.25 : 0.3333
}

# As ratio_target, of leaf nodes and gateways.
function link_target(scenario, key) {
    if (key == "bytes_per_leaf") {
        return 0.2
    }
    return key == "cpu_ns_per_msg" ? 0.3333 : 1.0
}

# As ratio_target, of waiting publishers beside the floor.
function floor_target(scenario, key) {
    if (scenario ~ /^cluster_/) {
        return key == "time_ms" ? 1.25 : 1.6
    }
    if (key == "time_ms") {
        return scenario ~ /_used$/ ? 1.15 : 1.3
    }
    return scenario ~ /_lone/ ? 1.25 : 1.5
}

# As ratio_target, of applications.
function app_target(scenario, key) {
    if (beside == "floor") {
        return floor_target(scenario, key)
    }
    if (key == "time_ms") {
        return 1.0
    }
    return key == "cpu_ms" || (scenario == "app_subscribe" && beside != baseline) ? 0.5 : 0
}

# Returns what `server` is compared with: in place of nats-server as it comes, one with as many threads, if that ran.
function rival_of(server, other,    rival) {
    rival = server
    sub(/^ringbus/, baseline, rival)
    sub(/:.*/, "", rival)
    return other == baseline && (rival in server_seen) ? rival : other
}

# The upper bound of the ratio of ringbus to the server `beside`, which the row sets, or the lower one for a rate; 0: none.
function ratio_target(full, key,    scenario) {
    scenario = full
    if (key == "longest_wait_us") {
        return 1.0
    }
    if (scenario ~ /(cli|paced)_/) {
        return 1.0
    }
    if (scenario ~ /neighbour_/) {
        return 0.5
    }
    if (scenario ~ /^jwt_/) {
        return 0.25
    }
    if (scenario ~ /app_/) {
        return app_target(scenario, key)
    }
    if (scenario ~ /^mqtt_/) {
        return beside == "mosquitto" ? 1.0 : key == "bytes_per_session" ? 0.2 : 0.3333
    }
    if (scenario ~ /js_large_/) {
        return key == "msgs_per_s" ? 1.2 : 0.5
    }
    if (scenario ~ /^(cluster|leaf|gateway)_1to1_[0-9]+k$/) {
        return 0 # only beside the relays
    }
    if (scenario ~ /^(hub|leaf|gateway)_/) {
        return link_target(scenario, key)
    }
    if (scenario ~ /^cluster_/) {
        return cluster_target(scenario, key)
    }
    if (scenario ~ /^js_/) {
        return stored_target(scenario, key)
    }
    sub(/_churn$/, "", scenario)
    if (scenario ~ /^tls_1to1_[0-9]+k$/) {
        return 1.0
    }
    if (scenario ~ /^tls_handshakes/ || scenario ~ /^login_(bcrypt|jwt)/) {
        return 1.0
    }
    if (scenario == "service_rr") {
        return 1.0
    }
    if (full == "pub16") {
        return 0.2
    }
    if (full == "1to1_16" || full == "1to1_128") {
        return 0.25
    }
    sub(/^(tls|user|import|mapping|ws_deflate|ws)_/, "", scenario)
    if (scenario ~ /^pub/ || scenario ~ /^fan/) {
        return 0.25
    }
    if (full ~ /^ws_deflate/) {
        return 0.33
    }
    if (scenario ~ /^1to1_[0-9]+k$/) {
        return 0.55
    }
    if (scenario ~ /^1to1_/ || scenario ~ /^queue/) {
        return 0.33
    }
    return scenario == "latency" ? 1.0 : 0
}

# The upper bound of the value itself; 0: none.
function value_target(server, scenario, key) {
    if (key == "bytes_per_conn" && scenario == "mem_conns") {
        return 4096
    }
    if (key == "bytes_per_conn" && scenario == "mem_tls_conns") {
        return 16384
    }
    if (key == "bytes_per_conn" && scenario == "mem_users_conns") {
        return 4096
    }
    if (key == "bytes_per_sub" && scenario !~ /^cluster/) {
        return 200 + median(server, scenario, "subject_bytes")
    }
    if (key == "bytes_per_stored") {
        return 64 + median(server, scenario, "subject_bytes")
    }
    if (key == "ready_ms" || key == "ready_worst_ms") {
        return 1000
    }
    if (key == "bytes_per_consumer") {
        return 4096
    }
    if (key == "bytes_per_replica") {
        return 16384
    }
    if (key ~ /^idle_percent/) {
        return key == "idle_percent_each" ? 2 : 5
    }
    if (key == "failover_ms") {
        return 1000
    }
    if (key == "written_per_byte") {
        return 1.2
    }
    if (key == "busiest_thread_percent") {
        return 65
    }
    if (key == "depth_ratio") {
        return 1.2
    }
    if (key == "longest_wait_ms") {
        return scenario ~ /^cluster/ ? 5 : scenario ~ /^hub/ ? 10 : 20
    }
    return key == "startup_ms" ? 50 : 0
}

# The target of a measure as text, or "-"; sets `met`.
function target_of(server, scenario, key, kind, ours, ratio,    bound) {
    met = "-"
    if (kind == "" && (bound = value_target(server, scenario, key)) > 0) {
        met = ours != "" && ours <= bound ? "yes" : "no"
        return "<= " bound
    }
    if (kind == "" && (bound = ratio_target(scenario, key)) > 0) {
        met = ratio == "" ? "unknown" : (key == "msgs_per_s" ? ratio >= bound : ratio <= bound) ? "yes" : "no"
        return sprintf("ratio %s %.2f", key == "msgs_per_s" ? ">=" : "<=", bound)
    }
    return "-"
}

function ratio_text(ratio) {
    return ratio == "" ? "-" : sprintf(ratio < 0.1 ? "%.3f" : "%.2f", ratio)
}

function ratio_of(ours, theirs) {
    return ours != "" && theirs != "" && theirs > 0 ? ours / theirs : ""
}

# A row of the page: all numbers of shards side by side, a missed target in bold.
function print_cells(other, scenario, key, unit, kind,    s, ours, ratio, cell) {
    printf "| `%s` | %s | %s |", scenario, unit, number(median(other, scenario, key))
    for (s = 1; s <= servers[0]; s++) {
        if (servers[s] ~ /^ringbus/) {
            ours = median(servers[s], scenario, key)
            beside = rival_of(servers[s], other)
            ratio = ratio_of(ours, median(beside, scenario, key))
            target_of(servers[s], scenario, key, kind, ours, ratio)
            cell = failed[servers[s], scenario] > 0 ? "failed" : number(ours) " (" ratio_text(ratio) ")"
            if (ours == "" && cell != "failed") {
                printf " |"
                continue
            }
            printf (met == "no" || (other == "relay" && ratio > RELAY_TARGET) ? " **%s** |" : " %s |"), cell
        }
    }
    printf "\n"
}

# `kind`: "" has a target; PLAIN has none; CONTEXT has none, and is not for the page.
# `other` is what ringbus is compared with; "": nats-server as it comes.
function print_row(server, scenario, key, unit, kind, other,    ours, theirs, ratio, target) {
    other = other == "" ? baseline : other
    if (failed[server, scenario] == 0 && rounds[server, scenario] == 0) {
        return
    }
    if (page) {
        if (kind != CONTEXT && key != "longest_wait_us") {
            print_cells(other, scenario, key, unit, kind)
        }
        return
    }
    beside = rival_of(server, other)
    ours = median(server, scenario, key)
    theirs = median(beside, scenario, key)
    ratio = ratio_of(ours, theirs)
    target = target_of(server, scenario, key, kind, ours, ratio)
    if (failed[server, scenario] > 0) {
        met = sprintf("no: failed in %d of %d rounds", failed[server, scenario],
                      failed[server, scenario] + rounds[server, scenario])
    }
    printf "| %s | %s | %s | %s | %s | %s | %s |\n", scenario, unit, number(ours), number(theirs), ratio_text(ratio), target, met
}

# Where the scenario also ran through a relay: ringbus beside that, in place of nats-server.
function print_relay(server, scenario,    ours, least) {
    ours = median(server, scenario, "cpu_ns_per_msg")
    least = median("relay", scenario, "cpu_ns_per_msg")
    if (ours != "" && least > 0 && page) {
        print_cells("relay", scenario, "cpu_ns_per_msg", "beside the relay", PLAIN)
    } else if (ours != "" && least > 0) {
        printf "| %s | the same beside a relay | %s | relay: %s | %.2f | ratio <= %.2f | %s |\n", scenario,
               number(ours), number(least), ours / least, RELAY_TARGET, ours / least <= RELAY_TARGET ? "yes" : "no"
    }
}

# Where nats-server also ran with `always`, the target holds beside that, and the row of its default has none.
function print_both(server, scenario, key, unit) {
    if (rounds["always", scenario] + failed["always", scenario] > 0) {
        print_row(server, scenario, key, unit, PLAIN)
        print_row(server, scenario, key, "the same beside `always`", "", "always")
    } else {
        print_row(server, scenario, key, unit)
    }
}

# Beside both peers. Only QoS 0 has a target beside mosquitto, which keeps everything in memory.
function print_mqtt(server, scenario, key, unit) {
    print_row(server, scenario, key, unit)
    if (rounds["mosquitto", scenario] > 0) {
        print_row(server, scenario, key, "the same beside mosquitto", scenario ~ /^mqtt_qos0/ ? "" : PLAIN, "mosquitto")
    }
}

function print_rows(server, scenario) {
    if (scenario ~ /neighbour_/) {
        print_row(server, scenario, "p99_us", "the quiet client, p99, us", scenario ~ /_fast_/ ? PLAIN : "")
        print_row(server, scenario, "unanswered", "its requests without an answer", CONTEXT)
        if (scenario ~ /_js_api$/) {
            print_row(server, scenario, "load_answers_per_s", "the load, answers per s", CONTEXT)
            print_row(server, scenario, "load_refusals", "its errors and timeouts", CONTEXT)
        } else {
            print_row(server, scenario, "load_kib_per_s", "the load, KiB received per s", CONTEXT)
            print_row(server, scenario, "load_closed", "its receivers that the server closed", CONTEXT)
        }
    } else if (scenario ~ /app_/) {
        print_row(server, scenario, "cpu_ms", "CPU, ms")
        print_row(server, scenario, "time_ms", "time, ms", rounds["floor", scenario] > 0 ? PLAIN : "")
        if (rounds["floor", scenario] > 0) {
            print_row(server, scenario, "cpu_ms", "CPU beside the floor, ms", "", "floor")
            print_row(server, scenario, "time_ms", "time beside the floor, ms", "", "floor")
        }
        print_row(server, scenario, "rss_mib", "RSS afterwards, MiB")
        print_row(server, scenario, "read_mib", "read from the disk, MiB", scenario ~ /entity|object|_kv_(get|keys)/ ? PLAIN : CONTEXT)
        print_row(server, scenario, "written_mib", "written, MiB", CONTEXT)
    } else if (scenario ~ /^mqtt_mem/) {
        print_mqtt(server, scenario, "bytes_per_session", "RSS per idle session, B")
        print_row(server, scenario, "open_s", "all connected and subscribed, s", CONTEXT)
    } else if (scenario ~ /^mqtt_/) {
        print_mqtt(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_row(server, scenario, "msgs_per_s", "messages per s", CONTEXT)
    } else if (scenario ~ /cli_/) {
        print_both(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_both(server, scenario, "msgs_per_s", "messages per s")
    } else if (scenario ~ /paced_/) {
        print_both(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_both(server, scenario, "p50_us", "p50, us")
        print_both(server, scenario, "p99_us", "p99, us")
        print_both(server, scenario, "p999_us", "p99.9, us")
        print_row(server, scenario, "gen_late_p99_us", "the generator's own delay, p99, us", CONTEXT)
    } else if (scenario ~ /js_space_/) {
        print_row(server, scenario, "quiet_mib", "disk space of a quiet store, MiB")
        print_row(server, scenario, "minute_mib", "a minute after the last message, MiB", CONTEXT)
        print_row(server, scenario, "busy_mib", "at the last message, MiB", CONTEXT)
    } else if (scenario ~ /js_streams$/) {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, on 4 shards, ns", PLAIN)
        print_row(server, scenario, "msgs_per_s", "messages per s", PLAIN)
        print_row(server, scenario, "busiest_thread_percent", "busiest thread, % of its server's CPU",
                  median(server, scenario, "server_cores") < (scenario ~ /^cluster/ ? 3 : 1) * 0.9 ? CONTEXT : "")
    } else if (scenario ~ /js_large_/) {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_row(server, scenario, "msgs_per_s", "messages per s")
        print_row(server, scenario, "written_per_byte", "bytes written for each byte, most of any replica")
        print_row(server, scenario, "disk_write_p50_us", "the disk, a durable 4 KiB, us", CONTEXT)
    } else if (scenario ~ /wait_/) {
        print_row(server, scenario, "longest_wait_ms", "longest wait of others, ms")
        print_row(server, scenario, "longest_wait_us", "the same beside nats-server, us")
        print_row(server, scenario, "quiet_wait_us", "the same at rest, us", CONTEXT)
    } else if (scenario ~ /^(cluster_|leaf_|gateway_)?latency/) {
        print_row(server, scenario, "p50_us", "p50, us")
        print_row(server, scenario, "p99_us", "p99, us")
    } else if (scenario == "service_rr") {
        print_row(server, scenario, "server_cpu_us_per_request", "CPU per request, us")
        print_row(server, scenario, "p50_us", "p50, us")
        print_row(server, scenario, "p99_us", "p99, us")
    } else if (scenario ~ /^tls_handshakes/ || scenario ~ /^login_/) {
        print_row(server, scenario, "cpu_us_per_login", "CPU per connection, us")
        print_row(server, scenario, "ping_p99_us", "PING of another meanwhile, p99, us")
        print_row(server, scenario, "storm_per_s", "connections per s", CONTEXT)
    } else if (scenario ~ /^mem_.*conns$/) {
        print_row(server, scenario, "bytes_per_conn", "RSS per idle connection, B")
    } else if (scenario ~ /^hub_mem/) {
        print_row(server, scenario, "bytes_per_leaf", "RSS per leaf node, B")
        print_row(server, scenario, "join_ms", "all connected and told, ms")
        print_row(server, scenario, "join_cpu_ms", "CPU for that, ms", CONTEXT)
    } else if (scenario == "cluster_join") {
        print_row(server, scenario, "join_ms", "subscriptions known to a new server, ms")
        print_row(server, scenario, "join_cpu_ms", "CPU of both servers, ms", CONTEXT)
    } else if (scenario == "cluster_js_failover") {
        print_row(server, scenario, "failover_ms", "kill -9 of the leader to the next acknowledgement, ms")
    } else if (scenario == "cluster_js_idle") {
        print_row(server, scenario, "bytes_per_replica", "RSS per stream and server, B")
        print_row(server, scenario, "idle_percent", "CPU of all servers at rest, % of a core", CONTEXT)
        print_row(server, scenario, "idle_percent_each", "the same for one server")
    } else if (scenario == "cluster_js_scale") {
        print_row(server, scenario, "create_s", "streams and consumers made, s")
        print_row(server, scenario, "restart_s", "all servers started to all streams and consumers ready, s")
        print_row(server, scenario, "idle_percent", "CPU of all servers at rest, % of a core")
    } else if (scenario == "js_object") {
        print_row(server, scenario, "put_s", "object put, s")
        print_row(server, scenario, "written_per_byte", "bytes written to the disk for each byte")
    } else if (scenario ~ /mem_subs$/) {
        print_row(server, scenario, "bytes_per_sub", "RSS per subscription, B")
    } else if (scenario == "conns") {
        print_row(server, scenario, "conns_per_s",
                  "opened per s, of " median(server, scenario, "conns") " connections")
        print_row(server, scenario, "open_cpu_us_per_conn", "CPU per connection, us")
        print_row(server, scenario, "ping_round_ms", "PING to each, ms")
        print_row(server, scenario, "deliver_ms", "message to each, ms")
    } else if (scenario ~ /^(cluster_)?js_pub/) {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, ns", scenario ~ /always|^js_pub_file_1$/ ? PLAIN : "")
        print_row(server, scenario, "us_per_msg", "time per acknowledged message, us",
                  scenario !~ /(file|always)_[0-9][0-9]|^cluster_js_pub_always/ ? PLAIN : "")
        print_row(server, scenario, "disk_write_p50_us", "the disk, a durable 4 KiB, us", CONTEXT)
        if (scenario ~ /_1$/) {
            print_row(server, scenario, "ack_p50_us", "acknowledgement, p50, us", CONTEXT)
            print_row(server, scenario, "ack_p99_us", "acknowledgement, p99, us", CONTEXT)
        }
        if (scenario ~ /^js_pub_(file|always)_1$/) {
            print_row(server, scenario, "beyond_disk_us", "p50 beyond the disk's, us", CONTEXT)
        }
    } else if (scenario == "js_depth") {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, full, ns")
        print_row(server, scenario, "empty_cpu_ns_per_msg", "CPU per message, empty, ns")
        print_row(server, scenario, "depth_ratio", "full : empty")
    } else if (scenario == "js_filter") {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message found, ns")
        print_row(server, scenario, "us_per_msg", "time per message found, us")
    } else if (scenario ~ /^js_kv_always/) {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_row(server, scenario, "us_per_msg", "time per acknowledged message, us", CONTEXT)
        print_row(server, scenario, "disk_write_p50_us", "the disk, a durable 4 KiB, us", CONTEXT)
    } else if (scenario == "js_last") {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per question, ns")
        print_row(server, scenario, "get_p50_us", "answer, p50, us", CONTEXT)
        print_row(server, scenario, "get_p99_us", "answer, p99, us", CONTEXT)
    } else if (scenario == "js_mem_subjects") {
        print_row(server, scenario, "bytes_per_stored", "RSS per stored message, own subject, B")
    } else if (scenario == "js_idle_consumers") {
        print_row(server, scenario, "bytes_per_consumer", "RSS per idle consumer, B")
        print_row(server, scenario, "idle_cpu_us_per_s", "CPU at rest, us per s")
        print_row(server, scenario, "create_cpu_us_per_consumer", "CPU to make one, us")
    } else if (scenario == "js_restart") {
        print_row(server, scenario, "ready_ms", "kill -9 to ready, ms")
        print_row(server, scenario, "ready_worst_ms", "kill -9 while publishing to ready, slowest of 8, ms")
        print_row(server, scenario, "ready_after_stop_ms", "stop to ready, ms", CONTEXT)
    } else if (scenario ~ /^jwt_/) {
        print_row(server, scenario, "first_ms", "fork to the first login, ms")
        print_row(server, scenario, "first_rss_kib", "RSS then, KiB", PLAIN)
        print_row(server, scenario, "all_ms", "fork to a login in each account, ms")
        print_row(server, scenario, "all_cpu_ms", "CPU for that, ms", PLAIN)
        print_row(server, scenario, "all_rss_kib", "RSS with all accounts in use, KiB")
    } else if (scenario == "startup") {
        print_row(server, scenario, "startup_ms", "fork to INFO, ms")
    } else {
        print_row(server, scenario, "cpu_ns_per_msg", "CPU per message, ns")
        print_relay(server, scenario)
    }
}

function print_details(scenario,    list, count, i, s, n, key) {
    count = split(keys[scenario], list, " ")
    for (i = 1; i <= count; i++) {
        key = list[i]
        printf "| %s | %s |", scenario, key
        for (s = 1; s <= servers[0]; s++) {
            n = sort_values(servers[s], scenario, key)
            if (n == 0) {
                printf " - |"
            } else if (sorted[1] == sorted[n]) {
                printf " %s |", number(sorted[1])
            } else {
                printf " %s (%s..%s) |", number(median(servers[s], scenario, key)),
                       number(sorted[1]), number(sorted[n])
            }
        }
        printf "\n"
    }
}

function shards_text(server) {
    sub(/^ringbus\//, "", server)
    sub(/:/, ", ", server)
    sub(/^[0-9]+/, server + 0 == 1 ? "& shard" : "& shards", server)
    return server
}

function print_table(server,    c) {
    for (c = 1; c <= scenarios[0]; c++) {
        print_rows(server, scenarios[c])
    }
    print ""
}

function print_page(    s, rule) {
    printf "| scenario | measure | nats-server |"
    rule = "|---|---|---:|"
    for (s = 1; s <= servers[0]; s++) {
        if (servers[s] ~ /^ringbus/) {
            printf " %s |", shards_text(servers[s])
            rule = rule "---:|"
        }
    }
    print "\n" rule
    print_table(servers[1])
}

END {
    if (page) {
        print_page()
    }
    for (s = 1; s <= servers[0] && !page; s++) {
        if (servers[s] ~ /^ringbus/) {
            printf "## ringbus with %s\n\n", shards_text(servers[s])
            print "| scenario | measure | ringbus | nats-server | ratio | target | met |"
            print "|---|---|---:|---:|---:|---|---|"
            print_table(servers[s])
        }
    }
    if (failure_count > 0) {
        print "## Failures\n"
        for (i = 1; i <= failure_count; i++) {
            print failures[i]
        }
        print ""
    }
    if (skips != "") {
        print "## Skipped\n\n" skips
    }
    if (page) {
        exit
    }
    print "## All medians (smallest..largest)\n"
    printf "| scenario | measure |"
    rule = "|---|---|"
    for (s = 1; s <= servers[0]; s++) {
        printf " %s |", servers[s]
        rule = rule "---:|"
    }
    print "\n" rule
    for (c = 1; c <= scenarios[0]; c++) {
        print_details(scenarios[c])
    }
}
