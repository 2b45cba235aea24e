# Writes what Proxmox VE's HA manager and pvestatd write in each round on an idle node, until it is killed.
# shellcheck shell=bash

node=$(cat /etc/hostname)
mkdir -p /etc/pve/ha "/etc/pve/nodes/$node"
cp /etc/corosync/corosync.conf /etc/pve/corosync.conf

put() { # FILE TEXT
  printf '%s' "$2" > /etc/pve/.new
  mv /etc/pve/.new "/etc/pve/$1"
}

put ha/resources.cfg $'vm: 100\n\tstate started\n'
put storage.cfg $'dir: local\n\tpath /var/lib/vz\n'
for ((round = 1; ; round++)); do
  now=$(date +%s)
  service="{\"vm:100\":{\"node\":\"$node\",\"state\":\"started\",\"running\":1,\"uid\":\"u$round\"}}"
  put ha/manager_status "{\"timestamp\":$now,\"master_node\":\"$node\",\"node_status\":{\"$node\":\"online\"},\"service_status\":$service}"
  put ha/crm_commands ''
  put "nodes/$node/lrm_status" "{\"timestamp\":$now,\"mode\":\"active\",\"state\":\"active\",\"results\":{}}"
  put .rrd "pve-storage-9.0/$node/local:$now:1000000000:1000000"
  put .version "{\"starttime\":1,\"vmlist\":1,\"ha/manager_status\":$round,\"ha/crm_commands\":$round}"
  sleep 10
done
