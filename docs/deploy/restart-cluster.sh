#!/bin/sh
# restart-cluster.sh [options] MACHINE...: restarts the servers of a cluster, one after the other, without a pause for clients. The next
# one follows only when every server of the cluster is there, named here or not, and every follower of every group is current (2 of 2 with
# three replicas). Otherwise it stops and says why.
#   -c COMMAND   restarts a server; default: systemctl restart ringbus. A new release, for example:
#                'apt-get install -y ./ringbus.deb && systemctl restart ringbus'
#   -m URL       the monitor, seen from the machine itself; default: http://127.0.0.1:8222
#   -t SECONDS   how long a server may take to become healthy; default: 600
# Commands run by ssh on each machine; RINGBUS_RUN names a program to use instead, which gets the machine and the command.
set -eu
restart='systemctl restart ringbus' monitor=http://127.0.0.1:8222 limit=600
while getopts c:m:t: option; do
    case $option in
    c) restart=$OPTARG ;;
    m) monitor=$OPTARG ;;
    t) limit=$OPTARG ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))
[ $# -gt 0 ] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }

# fetch MACHINE PATH
fetch() {
    "${RINGBUS_RUN:-ssh}" "$1" "curl -sS -m 10 '$monitor$2'" 2>&1 || :
}

# Reads /varz and /jsz of one server, and prints what the cluster lacks. A server lists the followers of the groups that it leads; of
# other groups it knows how many lack one.
lacking() {
    tr ',{}[]' '[\n*]' | awk -v machine="$1" '
        function value() { sub(/^[^:]*: *"?/, ""); sub(/"? *$/, ""); return $0 }
        /^ *"remotes":/ && remotes == "" { remotes = value() }
        /^ *"now":/ { pages++ }
        /^ *"meta_cluster":/ { hearsay = 1 } # also a follower lists it; /varz has the list of the leader
        /^ *"cluster_size":/ { size = value(); hearsay = 0 }
        /^ *"incomplete_groups":/ { groups = value() }
        /^ *"name":/ { name = value() }
        /^ *"current": *false/ && !hearsay { behind[name]++ }
        END {
            if (pages < 2) print machine ": /varz or /jsz gave no answer"
            else if (remotes + 1 < size + 0) print machine ": it reaches " remotes " of " size - 1 " other servers"
            for (name in behind) print machine ": " name " is not current in " behind[name] " of the groups that it leads"
            if (groups > 0) print machine ": " groups " groups of the cluster lack a current follower"
        }'
}

# Prints what is wrong; nothing if any one server can be spared.
examine() {
    for machine; do
        answer=$(fetch "$machine" /healthz)
        case $answer in
        '{"status":"ok"}')
            {
                fetch "$machine" /varz
                fetch "$machine" '/jsz?accounts=true&streams=true&stream-leader-only=true&limit=1000000'
            } | lacking "$machine"
            ;;
        *) echo "$machine: ${answer:-no answer}" ;;
        esac
    done
}

patience=$((limit < 10 ? limit : 10)) # seconds: a cluster that has just begun, or has changed its leader, is soon healthy
while wrong=$(examine "$@") && [ -n "$wrong" ] && [ "$patience" -gt 0 ]; do
    patience=$((patience - 1))
    sleep 1
done
if [ -n "$wrong" ]; then
    printf 'nothing was restarted, because not all servers are healthy:\n%s\n' "$wrong" >&2
    exit 1
fi
for restarted; do
    echo "restarting $restarted"
    "${RINGBUS_RUN:-ssh}" "$restarted" "$restart" || { echo "$restarted: the command failed: $restart" >&2; exit 1; }
    end=$(($(date +%s) + limit)) healthy=0
    while [ "$healthy" -lt 2 ]; do # twice: a server that has just lost its leader may not know it yet
        sleep 1
        wrong=$(examine "$@")
        if [ -z "$wrong" ]; then
            healthy=$((healthy + 1))
        elif [ "$(date +%s)" -ge "$end" ]; then
            printf 'stopped after %s, because not all servers are healthy after %s s:\n%s\n' "$restarted" "$limit" "$wrong" >&2
            exit 1
        else
            healthy=0
        fi
    done
done
echo "restarted: $*"
