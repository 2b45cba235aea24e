# Prints what `quorate install` needs to know about this machine, as JSON. Changes nothing.
#
#   survey ENROLMENT SOURCES SHARED-DIR OFFERED-VERSION [NAME-TO-RESOLVE]
# shellcheck shell=sh

for program in apt-get dpkg-query systemctl; do
  command -v $program >/dev/null || {
    echo "$program is missing: Quorate's packages need Debian with systemd" >&2
    exit 1
  }
done

is() { if "$@" >/dev/null 2>&1; then echo true; else echo false; fi; }
state() { dpkg-query --show --showformat='${db:Status-Status}' "$1" 2>/dev/null || true; }
resolves() { [ -z "$1" ] || getent ahosts "$1"; }

installed='' present='' outdated=''
for package in quorate quorate-agent quorate-collector lldpd; do
  case $(state $package) in
  '' | not-installed) continue ;;
  installed | triggers-*) installed="$installed,\"$package\"" ;;
  esac
  present="$present,\"$package\""
  version=$(dpkg-query --show --showformat='${Version}' $package)
  if dpkg --compare-versions "$version" lt "$4"; then outdated="$outdated,\"$package\""; fi
done

# The collector's unit has the same condition.
is_set_up=$(is test -e /var/lib/quorate/collector/ca/key.pem)
nodes=null
if [ "$is_set_up" = true ]; then
  # The second form is that of 0.1.0, which is surveyed before its upgrade.
  nodes=$(quorate-collector list node --json || quorate-collector node list --json) || nodes=null
fi

# Agents use the UUID in the subject of Proxmox VE's CA as the cluster's id, or else its key's digest.
ca=/etc/pve/pve-root-ca.pem
cluster_id=$(openssl x509 -in $ca -noout -subject -nameopt RFC2253 2>/dev/null |
  sed -n 's/.*OU=\([0-9a-fA-F-]\{36\}\).*/"\L\1"/p')
if [ -z "$cluster_id" ] && key=$(openssl x509 -in $ca -noout -pubkey 2>/dev/null); then
  digest=$(echo "$key" | openssl pkey -pubin -outform DER | sha256sum)
  cluster_id="\"sha256-${digest%% *}\""
fi

# A node that has lost a part of its enrolment has to join again.
enrolment=$(cat "$1" 2>/dev/null || true)
for file in key.pem chain.pem trust.pem; do
  [ -s "${1%/*}/$file" ] || enrolment=''
done

cat <<END
{
  "machine": "$(uname -n) $(cat /etc/machine-id 2>/dev/null)",
  "architecture": "$(dpkg --print-architecture)",
  "installed": [${installed#,}],
  "present": [${present#,}],
  "outdated": [${outdated#,}],
  "enrolment": ${enrolment:-null},
  "has_repository": $(is test -e "$2"),
  "has_shared_dir": $(is test -e "$3"),
  "has_frame_tests": $(is test -e /var/lib/quorate/agent/frame-tests.json),
  "cluster_id": ${cluster_id:-null},
  "is_virtual": $(is systemd-detect-virt),
  "resolves_collector": $(is resolves "${5:-}"),
  "is_collector_set_up": $is_set_up,
  "collector_nodes": $nodes
}
END
