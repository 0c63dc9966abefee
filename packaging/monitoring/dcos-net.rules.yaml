# Prometheus alerting rules for dcos-net. Add this file to `rule_files`.
groups:
  - name: dcos-net
    rules:
      - alert: DcosNetAgentDown
        expr: up{job="dcos-net"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The agent on {{ $labels.instance }} is down"
          description: "Container traffic continues, but DNS records, virtual IPs and routes are not updated. Run `dcos-net status` on the node."
      - alert: DcosNetClientsSuffer
        expr: dcos_net_findings{severity="failing"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A network failure on {{ $labels.instance }} is affecting clients"
          description: "Run `dcos-net status` on the node to see the impact, the cause and a suggested fix."
      - alert: DcosNetApplicationFailing
        expr: max without (instance) (dcos_net_application_findings{severity="failing"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "An application is failing its clients"
          description: "Run `dcos-net status` on a node whose dcos_net_application_findings is above 0 to see the application and the cause."
      - alert: DcosNetOverlayFailing
        expr: dcos_net_overlay_failures_in_a_row > 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Overlay reconciliation is failing on {{ $labels.instance }}"
          description: "Containers may be unable to reach other hosts. Run `dcos-net status` to see the object and the kernel error."
      - alert: DcosNetOverlayStale
        expr: time() - dcos_net_overlay_last_success_timestamp_seconds > 120
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The overlay on {{ $labels.instance }} has not been reconciled for two minutes"
          description: "Run `dcos-net status` to see why the agent is waiting."
      - alert: DcosNetForeignChanges
        expr: increase(dcos_net_overlay_repairs_total[10m]) > 0 or increase(dcos_net_l4lb_repairs_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Another process on {{ $labels.instance }} is modifying dcos-net links, routes or services"
          description: "The agent restored the modified objects. Run `dcos-net status` to list the repairs, then check network managers and firewall scripts."
      - alert: DcosNetNodeUnreachable
        expr: max without (instance) (dcos_net_gossip_members{status="unreachable"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes are unreachable"
          description: "An agent, a host or its network is down. Run `dcos-net node ls` to list the nodes."
      - alert: DcosNetNodeAlone
        expr: dcos_net_gossip_settled == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach any other node"
          description: "Allow UDP and TCP port 62501 between nodes, and check that the `join` setting lists a running node."
      - alert: DcosNetForeignPackets
        expr: increase(dcos_net_gossip_dropped_packets_total{reason="foreign"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is receiving gossip with a different secret, cluster identity or format"
          description: "The agent's log shows the sender's address."
      - alert: DcosNetNodeSlow
        expr: dcos_net_gossip_slowness > 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is overloaded or has an unreliable network"
          description: "The agent has extended its gossip timeouts by a factor of {{ $value }}. Check the host's load."
      - alert: DcosNetAgentBlocked
        expr: increase(dcos_net_event_loop_delay_seconds_bucket{le="+Inf"}[5m]) - ignoring(le) increase(dcos_net_event_loop_delay_seconds_bucket{le="0.5"}[5m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "The agent on {{ $labels.instance }} was repeatedly blocked for more than 500 ms"
          description: "Other nodes may mark this node unreachable. Check the host's load and the clients of the agent's API."
      - alert: DcosNetNoLeader
        expr: sum(dcos_net_overlay_leader) != 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The overlay has {{ $value }} leaders instead of one"
          description: "New nodes cannot get subnets; existing nodes are unaffected. Run `dcos-net status` on a master."
      - alert: DcosNetPoolNearlyFull
        expr: dcos_net_overlay_pool_used / dcos_net_overlay_pool_size > 0.9
        labels: { severity: warning }
        annotations:
          summary: "Address pool {{ $labels.pool }} is more than 90 percent full"
          description: "Remove decommissioned nodes with `dcos-net node forget`, or enlarge the range."
      - alert: DcosNetNodeRefused
        expr: dcos_net_overlay_refused_nodes > 0
        labels: { severity: critical }
        annotations:
          summary: "Subnet allocation failed for {{ $value }} nodes"
          description: "Run `dcos-net node ls` to see the nodes, the cause and a suggested fix."
      - alert: DcosNetSourceDown
        expr: dcos_net_source_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Task source {{ $labels.source }} is unavailable on {{ $labels.instance }}"
          description: "The agent keeps the last known tasks. Run `dcos-net status` to see the cause."
      - alert: DcosNetVipsFailing
        expr: (dcos_net_l4lb_up == 0 unless dcos_net_l4lb_enabled == 0) or dcos_net_l4lb_pending > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Virtual IPs are missing from the kernel on {{ $labels.instance }}"
          description: "Run `dcos-net vip ls` to list the virtual IPs and `dcos-net status` to see the cause."
      - alert: DcosNetVipWithoutBackend
        expr: max without (instance) (dcos_net_l4lb_idle_vips) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} virtual IPs have no available backend"
          description: "Run `dcos-net vip ls`, then `dcos-net trace vip NAME`."
      - alert: DcosNetVipUnreachable
        expr: dcos_net_l4lb_unreachable_vips > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach any backend node of {{ $value }} virtual IPs"
          description: "Run `dcos-net node ls` to list the unreachable nodes."
      - alert: DcosNetVipsSlow
        expr: dcos_net_l4lb_last_delay_seconds > 1
        labels: { severity: warning }
        annotations:
          summary: "Virtual IP updates take {{ $value }} s on {{ $labels.instance }}"
          description: "Connections may go to stopped tasks until an update is applied. Check the host's load."
      - alert: DcosNetCertificateEnds
        expr: >-
          dcos_net_l7_certificate_end_timestamp_seconds - time() < 7 * 86400
          and dcos_net_l7_certificate_end_timestamp_seconds - time() <= dcos_net_l7_certificate_lifetime_seconds / 6
        labels: { severity: warning }
        annotations:
          summary: "Certificate {{ $labels.file }} on {{ $labels.instance }} expires soon or has expired"
          description: "Renew the certificate. If automatic renewal failed, `dcos-net status` shows the cause."
      - alert: DcosNetDnsAddressMissing
        expr: dcos_net_dns_waiting > 0 or dcos_net_dns_problems > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The DNS server on {{ $labels.instance }} is degraded"
          description: "An address could not be bound, or another process is removing the server's rules. Run `dcos-net dns zones`."
      - alert: DcosNetUpstreamDown
        expr: dcos_net_dns_worker_up{upstream_address!~".*:61053"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "DNS upstream {{ $labels.upstream_address }} is not responding to {{ $labels.instance }}"
          description: "Run `dcos-net dns zones` to list upstreams and their failures. This alert ignores Mesos-DNS (port 61053), which masters may not run."
      - alert: DcosNetNamesFailing
        expr: increase(dcos_net_dns_forwarder_failures_total[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "External DNS lookups are failing on {{ $labels.instance }}"
          description: "Run `dcos-net dns query NAME` to see the upstreams and their responses."
