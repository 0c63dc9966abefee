/**
 * The `message` of each log event whose identifier is unclear or outdated. Programs filter on `event`, so an existing
 * identifier never changes; reword its message here instead. An event without an entry is its own message.
 */
export const LOG_MESSAGES: Readonly<Record<string, string>> = {
  // agent/
  "told to reload": "reloading the settings",
  "api_users names a user that isn't there": "api_users lists an unknown user",
  "api_names has something that is no host name": "api_names contains an invalid hostname",
  "odd settings": "a setting is probably incorrect",
  "asked for a change": "API write request handled",
  "API listens": "the API is listening",
  "can't write the status": "cannot write the status file",

  // cluster/
  "leads the overlay": "this master is now the allocation leader",
  "no longer leads the overlay": "this master is no longer the allocation leader",
  "can't lead the overlay": "this master cannot become the allocation leader",
  "overlay configuration refused": "overlay configuration rejected",
  "odd overlay configuration": "the overlay configuration has a problem",
  "member of a cluster": "started as a cluster member",
  "this host has changed": "the hostname or the addresses of this host changed",
  "membership settled": "initial synchronization with the cluster completed",
  "this machine is a copy of another node, and has an id of its own now":
    "this host is a clone of another node, and now has a new node ID",
  "host not let in": "join request rejected",
  "host let in": "join request accepted",
  "host asked what it would get": "dry run of a join request accepted",
  "fact refused": "fact rejected",
  "task refused": "task rejected",
  "task source": "a task source reported a problem",
  "this master isn't the first of its cluster: it begins again with what the others remember":
    "the cluster already exists, so this master rebuilds its allocations from the other nodes",
  "facts of a node not taken": "a node's facts were rejected because they exceed a limit",
  member: "a node's membership status changed",
  "another node has the id of this one": "another node uses this node's ID",
  "odd nodes file": "the nodes file has a duplicate key",
  "nodes file taken": "nodes file loaded",
  "nodes file refused": "nodes file rejected",
  "last view of the cluster not used": "cannot load the saved cluster state",
  "last view of the cluster not saved": "cannot save the cluster state",
  "static cluster": "started with a static nodes file",
  "gossip from a stranger was refused": "gossip from an unauthenticated or incompatible sender was rejected",

  // cnm-driver/ and containers/
  "containers put back on a Docker network": "containers reconnected to a Docker network",
  "Docker endpoint forgotten": "stale Docker endpoint removed",
  "Docker network forgotten": "stale Docker network state removed",
  "Docker leases given back": "unused Docker address leases released",
  "Docker networks": "Docker networks have conflicts",
  "Docker record put aside": "damaged Docker state file set aside",
  "Docker plugin listens": "the Docker plugin is listening",
  "CNI server listens": "the CNI server is listening",
  "CNI server ended, and is started again": "the CNI server exited and will be restarted",
  "the DNS standby responder cannot get the short names":
    "cannot pass the Docker containers to the DNS process for short names",

  // diagnosis/
  "not diagnosed": "a diagnostic check could not run",
  "clients not checked": "the canary cannot check for dropped client packets",

  // dns/
  "DNS not as it should be": "DNS reconciliation failed",
  "DNS set up in the kernel": "DNS interface and rules configured",
  "resolv.conf leads to this node's DNS server": "resolv.conf now points to this node's DNS server",
  "cannot refresh": "cannot refresh the Mesos-DNS records",
  "left out of the state": "an entry of the Mesos state was skipped",
  "state read": "Mesos-DNS records generated from the Mesos state",
  "SetTruncateBit is not heeded: an answer that was cut always says so":
    "SetTruncateBit is ignored: truncated responses always have the TC flag",
  "odd configuration": "the Mesos-DNS configuration is probably incorrect",
  "the agent was unresponsive, or its DNS guard process was killed":
    "the supervisor of the DNS process exited, so the process will be replaced",
  "cannot stop the DNS standby responder": "cannot stop the previous DNS process",
  "cannot prepare the DNS standby responder for a crash": "cannot update the recovery files of the DNS process",
  "standby responder stays in the agent's unit": "cannot move the DNS process out of the agent's systemd unit",
  "answering failed": "unexpected error in the DNS server",
  "names are answered until the next agent does":
    "the DNS process keeps serving the last records while the agent is stopped",
  "nobody answers names until the next agent does": "no DNS process is running, so queries fail until the agent starts",
  "nobody answered": "no upstream DNS server responded",
  "upstream answers again": "upstream DNS server recovered",
  "upstream is down": "upstream DNS server is down",
  "worker failed, another takes its place": "a DNS worker failed and will be restarted",
  listening: "the DNS server is listening",
  "cannot listen yet": "cannot bind the DNS server's UDP socket; retrying",
  "cannot listen to TCP yet": "cannot bind the DNS server's TCP socket; retrying",
  "answers over UDP may come from another address":
    "cannot bind a host address, so DNS responses over UDP may have the wrong source address",
  "cannot send an answer": "cannot send a DNS response",

  // l4lb/
  "no virtual IPs": "cannot start the layer 4 load balancer",
  "binding changed": "the groups that may claim a hostname, port or virtual IP changed",
  "data plane of virtual IPs": "virtual IP data plane selected",
  "former data plane of virtual IPs removed": "previous virtual IP data plane removed",
  "address of a virtual IP not claimed": "cannot claim an address for a named virtual IP",
  "foreign change of virtual IPs repaired": "external change to the virtual IPs reverted",
  "virtual IPs in the kernel": "virtual IPs programmed in the data plane",
  "virtual IPs not as they should be": "virtual IP reconciliation failed",

  // l7lb/
  "certificates of the ACME server not kept": "ACME certificate reconciliation failed",
  "certificate asked for": "certificate ordered from the ACME server",
  "certificate not asked for": "cannot order a certificate from the ACME server",
  "certificate refused": "certificate order failed",
  "certificate taken over": "certificate fetched from another node",
  "certificate handed on": "another node's certificate request handled",
  "challenge not served everywhere": "some load balancers do not serve the ACME challenge",
  "certificates not taken": "cannot load the certificates",
  "certificate with a problem": "a certificate file has a problem",
  "certificate taken": "certificate loaded into HAProxy",
  "certificate refused by the running balancer": "HAProxy rejected a certificate",
  "no pool admin-router": "cannot serve the admin-router pool",
  "a pool goes on as it was": "cannot update a pool's certificates, so the pool keeps its previous configuration",
  "balancer of a deleted pool not ended": "cannot stop the HAProxy of a deleted pool",
  pool: "a pool's state changed",
  "task left out": "Marathon task skipped",
  "application left out": "Marathon application skipped",
  "balancer not as it should be": "HAProxy reconciliation failed",
  "balancer started": "HAProxy started",
  "balancer met": "attached to a running HAProxy",
  "balancer reloaded": "HAProxy reloaded",
  "foreign change of a balancer": "external change to HAProxy detected",
  "Marathon answers": "applications read from Marathon",

  // overlay/ and policy/
  "this host's firewall is not open for the overlays": "cannot allow overlay traffic in the host firewall",
  "overlay not as it should be": "overlay reconciliation failed",
  "can't ask the kernel for changes": "cannot check the kernel for network changes",
  "traffic filter set": "filter against unencrypted overlay traffic installed",
  "flow cache not closed in order": "the flow cache did not shut down cleanly",
  "leases are only polled": "cannot watch a lease directory; polling it instead",

  // Several features
  "foreign change repaired": "external change to the kernel's configuration reverted",
  "failed, and is tried again": "an operation failed and will be retried",
  "done at last": "an operation succeeded after earlier failures",
};
