#!/bin/sh
# Installs and starts a node of a new cluster. Run it as root in a checkout, on each host:
#   sh examples/systemd/install.sh ID HOST...
# ID is this host's place in the list, from 1.
set -eu
root=${DESTDIR:-}
config=$root/etc/pyraft-fast
fail() { echo "install.sh: $*" >&2; exit 1; }

[ $# -ge 2 ] || fail "give this host's number and all hosts, as in: 1 10.0.0.1 10.0.0.2 10.0.0.3"
id=$1 first=$2 number=0 address='' members=''
shift
for host in "$@"; do
  number=$((number + 1))
  case $host in *:*) host="[$host]" ;; esac
  if [ "$number" = "$id" ]; then address=$host:5010; else members=$members,$number/$host:5010; fi
done
[ -n "$address" ] || fail "the first argument must be a number from 1 to $number"
[ ! -e "$config/node.conf" ] || fail "$config/node.conf exists, so this host has a node already"

install -d -m 700 "$config"
for file in "$config/cluster-secret" "$config/password"; do
  [ ! -s "$file" ] || continue
  # A secret of its own would keep this node out of the cluster.
  [ "$id" = 1 ] || fail "first run this on $first, and then copy its files:" \
    "scp $first:/etc/pyraft-fast/cluster-secret $first:/etc/pyraft-fast/password $config"
  (umask 077 && python3 -c 'import secrets; print(secrets.token_hex(32))' >"$file")
done

python3 -m venv "$root/opt/pyraft-fast"
"$root/opt/pyraft-fast/bin/pip" install .
install -D -m 644 -t "$root/etc/systemd/system" examples/systemd/pyraft-fast.service
echo "FLAGS=-i $id -a $address${members:+ -e ${members#,}} --http :8010" >"$config/node.conf"
systemctl enable --now pyraft-fast
echo "Clients connect to $address, with the password in /etc/pyraft-fast/password."
