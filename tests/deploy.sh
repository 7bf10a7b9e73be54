#!/usr/bin/env bash
# Runs the command lines and probes of examples/deploy, without Docker or Kubernetes: each node is a process in a network
# namespace. Names come from a DNS server, multicast doesn't pass, and a node has another address at each start.
# Needs root, and Debian's curl, dnsmasq-base, iproute2, nftables and python3-yaml.
#
#   cargo build && tests/deploy.sh        ROUNDTABLE_BIN=... for another build
set -euo pipefail
program=$(realpath "${ROUNDTABLE_BIN:-$(dirname "$0")/../target/debug/roundtable}")
cd "$(dirname "$0")/../examples/deploy"

P=rty$$ # prefix of this run's namespaces
work=$(mktemp -d)
pids=() addresses=() next_address=10
clean_up() {
    for name in 0 1 2 sw; do
        ip netns pids "$P$name" 2>/dev/null | xargs -r kill -KILL || true
        ip netns del "$P$name" 2>/dev/null || true
    done
    wait 2>/dev/null
    rm -rf "$work"
}
trap clean_up EXIT

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "timed out: $*" && tail -n 20 "$work"/*.log && exit 1; }
        sleep 0.5
    done
}
# Prints a Python expression over the last document of a YAML file.
yaml() { /usr/bin/python3 -c "import yaml; it = list(yaml.safe_load_all(open('$1')))[-1]; print($2)"; }
pod() { yaml kubernetes.yaml "(lambda it: $1)(it['spec']['template']['spec']['containers'][0])"; }

# Sets `inside` to what runs a command in a node's container, with the variables of the Dockerfile.
enter() {
    # shellcheck disable=SC2016 # for the inner shell
    inside=(ip netns exec "$P$1" sh -c 'mount --bind "$0" /etc/resolv.conf && exec "$@"' "$work/resolv.conf"
        env -i HOME="$work/$kind$1" ROUNDTABLE_SECRET="$secret" ROUNDTABLE_RUNTIME_DIR="$work/run$1"
        ROUNDTABLE_DATA_DIR="$work/$kind$1/node")
}
on() { enter "$1" && "${inside[@]}" "$program" "${@:2}"; }
probe() { ip netns exec "${P}sw" curl --fail --silent --noproxy '*' --max-time 6 "http://${addresses[$1]}:$port$2"; }
is_ready() {
    if [ "$kind" = compose ]; then on "$1" status --timeout 3s; else probe "$1" "$live" && probe "$1" "$ready"; fi
}

start() {
    addresses[$1]=192.168.77.$((next_address++))
    ip -n "$P$1" addr flush dev eth0
    ip -n "$P$1" addr add "${addresses[$1]}/24" dev eth0
    for node in "${!addresses[@]}"; do
        echo "${addresses[$node]} node$((node + 1)).cluster.test roundtable.cluster.test"
    done >"$work/hosts"
    kill -HUP "$dns"
    enter "$1"
    "${inside[@]}" "$program" "${arguments[@]}" >>"$work/$kind$1.log" 2>&1 &
    pids[$1]=$!
}
stop() { kill -TERM "${pids[$1]}" && wait "${pids[$1]}"; }
has_all_keys() {
    for key in {1..8}; do [ "$(on "$1" get "key$key" --timeout 30s)" = "value$key" ] || exit 1; done
}

ip netns add "${P}sw"
ip -n "${P}sw" link add br0 type bridge
ip -n "${P}sw" addr add 192.168.77.1/24 dev br0
ip -n "${P}sw" link set br0 up
ip netns exec "${P}sw" nft 'add table bridge t; add chain bridge t c { type filter hook forward priority 0; }
    add rule bridge t c udp dport 5353 drop'
for i in 0 1 2; do
    ip netns add "$P$i"
    ip link add eth0 netns "$P$i" type veth peer name "v$i" netns "${P}sw"
    ip -n "${P}sw" link set "v$i" master br0 up
    ip -n "$P$i" link set eth0 up
    ip -n "$P$i" link set lo up
done
printf 'nameserver 192.168.77.1\nsearch cluster.test\noptions ndots:5\n' >"$work/resolv.conf"
: >"$work/hosts"
ip netns exec "${P}sw" dnsmasq --keep-in-foreground --conf-file= --pid-file= --user=root --no-resolv --no-hosts \
    --local=/#/ --local-ttl=5 --addn-hosts="$work/hosts" --log-facility="$work/dns.log" &
dns=$!
disown
eventually grep -q "read $work/hosts" "$work/dns.log"

live=$(pod "it['livenessProbe']['httpGet']['path']")
ready=$(pod "it['readinessProbe']['httpGet']['path']")
port=$(pod "next(p['containerPort'] for p in it['ports'] if p['name'] == it['readinessProbe']['httpGet']['port'])")
for kind in compose kubernetes; do
    case $kind in
    compose) line=$(yaml compose.yaml "*it['services']['node1']['command']") ;;
    kubernetes) line=$(pod "' '.join(it['args'])") ;;
    esac
    read -ra arguments <<<"$line"
    secret=$(head -c 32 /dev/urandom | od -An -tx1 | tr -d ' \n')
    addresses=()

    echo "== $kind: roundtable $line"
    for i in 0 1 2; do start "$i"; done
    for i in 0 1 2; do eventually is_ready "$i"; done
    for key in {1..8}; do on 0 put "key$key" "value$key" --timeout 30s >/dev/null; done
    for i in 1 2; do has_all_keys "$i"; done

    echo "== $kind: a rolling update, after a new secret"
    on 0 secret rotate --timeout 30s >/dev/null
    for i in 2 1 0; do
        sleep "$(yaml kubernetes.yaml "it['spec']['minReadySeconds']")"
        if grep -v '#TOKEN' "$work/$kind$i.log" | grep '/#'; then echo "a token is in the log" >&2 && exit 1; fi
        stop "$i"
        has_all_keys $(((i + 1) % 3))
        start "$i"
        eventually is_ready "$i"
    done

    echo "== $kind: all nodes come back at other addresses"
    for i in 0 1 2; do stop "$i"; done
    for i in 0 1 2; do start "$i"; done
    for i in 0 1 2; do eventually is_ready "$i" && has_all_keys "$i"; done
    for i in 0 1 2; do stop "$i"; done
done
echo "== passed"
