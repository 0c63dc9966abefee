openapi: 3.1.0
info:
  title: dcos-net
  version: "1"
  summary: The HTTP API of the dcos-net agent
  description: "`make docs` generates api.md from this file. Responses may contain fields that are not listed here."
  license: { name: Apache-2.0, identifier: Apache-2.0 }
servers:
  - { url: "http://127.0.0.1:62080", description: Local access }
  - { url: "https://{cluster}/net", description: Access through the DC/OS Admin Router, variables: { cluster: { default: dcos.example.com } } }
tags:
  - { name: Nodes and masters }
  - { name: Networks and settings }
  - { name: Secrets and encryption, description: These routes are unavailable in a static cluster. }
  - { name: Tasks and drains }
  - { name: DNS, description: "These routes, except `/v1/dns/names`, require the setting `dns`." }
  - { name: Virtual IPs, description: "The routes under `/v1/vips` are unavailable if `l4lb` is `off`." }
  - { name: Layer 7 load balancer }
  - { name: Network policies, description: "In a static cluster, these routes return 501." }
  - { name: Health and diagnosis }
  - name: DC/OS routes
    description: |
      Routes that come from DC/OS return compatible JSON. `/v1/config` and `/v1/enumerate` return 501, as in DC/OS.
      `/lashup/kv` and protobuf responses do not exist.
  - name: Edge-LB routes
    description: |
      These routes replace Edge-LB's API, under the same access rules as all others. A path can start with a service path
      such as `/service/edgelb`. The `token` parameter and the `Authorization` header are ignored, errors also have
      Edge-LB's `code` and `message`, and the template and V1 endpoints return 501.
paths:
  /overlay-master/state:
    get: { operationId: overlayMasterState, tags: [DC/OS routes], summary: Get the overlay configuration and all assignments,
      description: "Only the leader returns the assignments (`agents`). Other masters return only the configuration, and other nodes return 404 and list the masters.",
      responses: { "200": { $ref: "#/components/responses/OverlayState", description: "As in DC/OS, but `agents` and `overlays` are sorted. A rejected overlay has the status STATUS_FAILED and an `error`. `exhausted` has a message for each full address range and each rejected request." }, default: { $ref: "#/components/responses/Error" } } }
  /overlay-agent/overlay:
    get: { operationId: overlayAgentOverlay, tags: [DC/OS routes], summary: Get this node's overlay assignment,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`overlays` is omitted until the node has an assignment. `refused` is the reason for a rejected request. `configuration_attempts` counts how often the agent has applied the assignment." }, default: { $ref: "#/components/responses/Error" } } }
  /overlay-master/agents/delete:
    post: { operationId: deleteAgents, tags: [DC/OS routes], summary: Remove nodes by address,
      description: "Unlike in DC/OS, the request needs a Content-Type header, and fails as a whole like POST /v1/nodes/forget. Unknown addresses are ignored. Send it to the leader: another master returns 503 and names the leader. The leader also returns 503 until its initial sync completes.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [agents], properties: { agents: { type: array, items: { type: string } }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/OverlayState" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes:
    get: { operationId: nodes, tags: [Nodes and masters], summary: List nodes,
      description: "A node's `status` is `alive`, `unreachable`, `left`, `remembered` (saved before a restart and not contacted yet) or `unknown` (has subnets but is not a member). `force` has no effect.",
      parameters: [{ name: force, in: query, schema: { type: string }, description: Accepted for DC/OS compatibility and ignored }],
      responses: { "200": { description: Nodes sorted by hostname, content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Node" } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/forget:
    post: { operationId: forgetNodes, tags: [Nodes and masters], summary: Remove nodes by ID,
      description: "Their subnets are released. If any ID is unknown (404) or any node may be serving (409), no node is removed. `force` overrides that unless the agent is alive.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [nodes], properties: { nodes: { type: array, minItems: 1, maxItems: 1000, items: { type: string } }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/promote:
    post: { operationId: promoteNode, tags: [Nodes and masters], summary: Make a node a master,
      description: "Waits until the cluster has a leader.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node], properties: { node: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`node`, and the fields of GET /v1/store." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/demote:
    post: { operationId: demoteNode, tags: [Nodes and masters], summary: End a node's master role,
      description: "Returns 409 if no other master can take over.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node], properties: { node: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`node`, and the fields of GET /v1/store." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/renumber:
    post: { operationId: renumberNode, tags: [Nodes and masters], summary: Resolve a subnet conflict,
      description: "Gives the node new subnets, or returns 409 if it has no conflict. A node with containers requires `force`.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node], properties: { node: { type: string }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`node` and its new `subnets`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/rollback:
    post: { operationId: announceRollback, tags: [Nodes and masters], summary: Prepare this node for a rollback,
      description: "Makes all nodes publish their containers in the form of the previous release. `dcos-net rollback` calls it.",
      responses: { "200": { $ref: "#/components/responses/Object", description: "`pending` names the nodes that have not done so within 15 seconds." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/backup:
    get: { operationId: backup, tags: [Nodes and masters], summary: Export a backup,
      description: "Fails until this node has the complete cluster definition. Requires write access if a pool has raw configuration.",
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/conflicts:
    get: { operationId: conflicts, tags: [Nodes and masters], summary: List the changes that a concurrent change has overridden,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has a `type`, a `name`, the `value` in effect, and the `discarded` changes with `node`, `at` and `value`. A value is JSON text, or null for a removal." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: acceptConflict, tags: [Nodes and masters], summary: Keep the value in effect and end its conflict,
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [type, name], properties: { type: { enum: [binding, drain, encryption, network, policy, pool, setting] }, name: { type: string }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "The `receipt`, as for every operator's change: the IDs of the nodes that it is `storedOn`, the number of `nodes`, `hasMajority`, and the `engine` that has ordered it, if any." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/restore:
    post: { operationId: restore, tags: [Nodes and masters], summary: Restore a staged backup,
      description: "Reads the file `restore-ID.json` in state_dir, where `id` is a UUID.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [id], properties: { id: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`nodes` counts the backup's nodes whose allocations are in effect, `addedNodes` those that were missing, and `records` the other restored records. `skipped` lists the skipped objects." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/store:
    get: { operationId: store, tags: [Nodes and masters], summary: Get the allocation store and its masters,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`store` (`file`, or the engine's URL without its password), `masters` (the IDs of the reachable masters) and `leader` (omitted if there is none)." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: moveStore, tags: [Nodes and masters], summary: Move the allocation store,
      description: "`store` is `file`, or an etcd:// or zk:// URL.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [store], properties: { store: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/store. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/remove:
    post: { operationId: removeNode, tags: [Secrets and encryption], summary: Revoke a node's identity and rotate the secret,
      description: "A serving node requires `force`. The removal continues after the response, until `GET /v1/secrets` shows a complete rotation, and the node as `forgotten` and not `allocated`.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node], properties: { node: { type: string }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/secrets. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/nodes/trust:
    post: { operationId: trustNode, tags: [Secrets and encryption], summary: Approve a node's new identity key,
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node, publicKey], properties: { node: { type: string }, publicKey: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/secrets. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/secrets:
    get: { operationId: secrets, tags: [Secrets and encryption], summary: List identities and secret fingerprints,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`generation` numbers the latest rotation, `newest` is the newest secret's fingerprint, and `rotating` is true while this node accepts a previous secret. Each of `nodes` has `id`, `hostname`, `status`, `identity` (trusted, removed, mismatch, unknown or unsupported), the pinned Ed25519 `publicKey`, its `primary` and `accepted` secrets, and `allocated`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/secrets/rotate:
    post: { operationId: rotateSecret, tags: [Secrets and encryption], summary: Start a secret rotation,
      description: "The body is `{}`. The rotation is complete when, in `GET /v1/secrets`, every live node has `accepted` only the `newest` secret.",
      requestBody: { required: true, content: { application/json: { schema: { type: object } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/secrets. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/encryption:
    get: { operationId: encryption, tags: [Secrets and encryption], summary: Get the encryption mode and the state of each tunnel,
      responses: { "200": { $ref: "#/components/responses/Object", description: "The cluster's `mode` and `port`, and this node's `appliedMode`, `implementation`, and any `problem` or `notice`. Each of `nodes` has `id`, `name`, `alive`, `self`, `mode`, `implementation`, `publicKey`, `nat` (with `publicAddress`, `address` and a `path` of direct, public, masqueraded or separated), any `obstacle` to the mode required (waiting may suffice unless `isLasting`), and `tunnel` (`state` encrypted, plaintext or cut-off, `lastHandshake`, `reason`, `cause`, `remedy`). Unless the mode is off, `unencrypted` lists up to 1,000 `services` and `addresses` outside the tunnel, with `serviceCount`, `addressCount` and `outdatedNodes`." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: setEncryption, tags: [Secrets and encryption], summary: Set the encryption mode,
      description: "Does not wait for the nodes. `required` returns 409 until the mode is `preferred` and no node has an `obstacle`.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [mode], properties: { mode: { enum: ["off", preferred, required] }, port: { type: integer, minimum: 1, maximum: 65535 }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/encryption. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/encryption/rotate:
    post: { operationId: rotateTunnelKey, tags: [Secrets and encryption], summary: Replace a node's WireGuard key,
      description: "Requires `force` if any node is unreachable.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node], properties: { node: { type: string }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "The new `publicKey`, and in `pendingOn` the peers that did not use it within 20 seconds." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/vips:
    get: { operationId: vips, tags: [Virtual IPs], summary: List virtual IPs,
      description: "`vip` filters by name or address, with an optional port. `counters` reads each backend's traffic counters from the kernel. The ETag header changes whenever the response does.",
      parameters: [{ name: vip, in: query, schema: { type: string } }, { name: counters, in: query, schema: { enum: ["yes", "no"] } }],
      responses: { "200": { description: Virtual IPs sorted by name, content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Vip" } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/vips/trace:
    get: { operationId: traceVip, tags: [Virtual IPs], summary: Trace a virtual IP,
      description: "`name` is a name or address. If a kernel object is missing, the agent restores it and reports the repair.",
      parameters: [
        { name: name, in: query, required: true, schema: { type: string }, example: web.lab },
        { name: port, in: query, schema: { type: integer, minimum: 1, maximum: 65535 } },
        { name: protocol, in: query, schema: { enum: [tcp, udp] } }],
      responses: { "200": { description: "The hops from the label to the kernel. A failed hop has `mayWork` if only the agents of the backends' nodes may be down. A service is one address, protocol and port.", content: { application/json: { schema: { type: object, required: [hops, services], properties: { hops: { type: array, items: { type: object, required: [hop, ok, text], properties: { hop: { type: string }, ok: { type: boolean }, text: { type: string } } } }, services: { type: array, items: { type: object, required: [protocol, ip, port, backends] } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/probes:
    post: { operationId: probeFromPeer, tags: [Health and diagnosis], summary: Connect to this node from another node,
      description: "`node` opens one TCP connection to `address`, which must belong to this node or to one of its subnets.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node, address, port], properties: { node: { type: string }, address: { type: string }, port: { type: integer, minimum: 1, maximum: 65535 }, sourcePort: { type: integer, minimum: 61900, maximum: 61999 } } } } } },
      responses: { "200": { description: The result of the connection attempt, content: { application/json: { schema: { type: object, required: [result, milliseconds], properties: { result: { type: string }, milliseconds: { type: number } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/udp-flows:
    post: { operationId: countUdpFlows, tags: [Health and diagnosis], summary: Count a node's tracked UDP flows to a destination,
      description: "Returns up to 256 destinations after NAT, and whether a program on that host has the port open.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [node, address, port], properties: { node: { type: string }, address: { type: string }, port: { type: integer, minimum: 1, maximum: 65535 } } } } } },
      responses: { "200": { description: The flows by their destination after NAT, content: { application/json: { schema: { type: object, required: [targets, hasListener], properties: { targets: { type: array, items: { type: object } }, hasListener: { type: boolean } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/l7:
    get: { operationId: l7, tags: [Layer 7 load balancer], summary: List local layer 7 load balancers,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each load balancer has `name`, `counters`, `backends`, `problems` (harmless if `isNote`) and any `blockedPorts`. Each server has its state in `haproxy` (ok, missing, differs or unknown), and may have `health` (up, down, starting or unchecked), the `lastCheck` that failed, and the `reason` why it receives no traffic." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/l7/trace:
    get: { operationId: traceL7, tags: [Layer 7 load balancer], summary: Trace a URL through the load balancers,
      description: "The first hop that is not `ok` is the point of failure.",
      parameters: [{ name: url, in: query, required: true, schema: { type: string }, example: "http://shop.example/cart" }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`hops`, the `servers` that would receive the request, and possibly a local `address` for a test request." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/certificates:
    get: { operationId: certificates, tags: [Layer 7 load balancer], summary: List the certificates of all load balancers,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`certificates`, `usesAcme` and `silentNodes`. Each certificate has `name`, `source` (acme, file or none), `state` and `nodes`, and may have `file`, `fingerprint`, `problem`, `remedy`, and the Unix times `from`, `until` and `renewAt` in milliseconds. An ACME certificate also has `generation`, `holders` (the nodes that have had its key) and `replaced` (its predecessors' fingerprints)." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/certificates/renew:
    post: { operationId: renewCertificate, tags: [Layer 7 load balancer], summary: Order an ACME certificate again,
      description: "Does not wait; the renewal is complete once the certificate is `valid` with at least the returned `generation`. Returns 404 for an unknown hostname, and 409 if ACME does not manage it.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [name], properties: { name: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/certificates/revoke:
    post: { operationId: revokeCertificate, tags: [Layer 7 load balancer], summary: Revoke and replace an ACME certificate,
      description: "With `replaced`, revokes only the certificate's predecessors and orders nothing.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [name], properties: { name: { type: string }, replaced: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "As for a renewal, with the fingerprints in `revoked`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/pools:
    get: { operationId: pools, tags: [Layer 7 load balancer], summary: List pool definitions,
      description: "`environmentVariables` is never stored, and raw configuration is hidden from clients without write access.",
      responses: { "200": { $ref: "#/components/responses/List" }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: writePool, tags: [Layer 7 load balancer], summary: "Create, update or delete a pool",
      description: "Send `pool` (at most 32 KiB), or `name` to delete. Waits up to 10 seconds for the pool's nodes. Returns 409 for an existing name, or for a port conflict without `force`.",
      requestBody: { required: true, content: { application/json: { schema: { oneOf: [{ type: object, required: [action, pool], properties: { action: { enum: [create, update] }, pool: { type: object }, dryRun: { type: boolean }, force: { type: boolean } } }, { type: object, required: [action, name], properties: { action: { const: delete }, name: { type: string }, dryRun: { type: boolean } } }] } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`live` and `reload` list the changes that apply without and with an HAProxy reload. `nodes` is the placement, `warnings` lists the parts that do not take effect as written, and `notes` needs no action. `results` is as in GET /v1/pools/{name} without `outages`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/pools/{name}:
    get: { operationId: pool, tags: [Layer 7 load balancer], summary: Show a pool's nodes and state,
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`name`, `written`, `warnings`, any `placement` problem, `nodes` (with `id`, `name`, `address`, `ports`, `closedPorts` and the `state` serving, partial, waiting or unreachable) and `results` (with `node`, the `state` applied, pending, rejected or unknown, `problems`, any HAProxy `failure`, and `outages`). Other nodes return at most five problems and five outages." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/pools/{name}/config:
    get: { operationId: poolConfig, tags: [Layer 7 load balancer], summary: Get a pool's HAProxy configuration,
      description: "Passwords are hidden, and raw configuration requires write access. Returns 503 if this node does not serve the pool.",
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`name` and `config`." }, default: { $ref: "#/components/responses/Error" } } }
  /ping:
    get: { operationId: edgeLbPing, tags: [Edge-LB routes], summary: Check that the API is up,
      description: "Returns `pong`.",
      responses: { "200": { description: Plain text, content: { text/plain: { schema: { type: string } } } }, default: { $ref: "#/components/responses/Error" } } }
  /version:
    get: { operationId: edgeLbVersion, tags: [Edge-LB routes], summary: Get the agent version,
      responses: { "200": { description: Plain text, content: { text/plain: { schema: { type: string } } } }, default: { $ref: "#/components/responses/Error" } } }
  /config:
    get: { operationId: edgeLbConfig, tags: [Edge-LB routes], summary: List pools with their API versions,
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /pools/{name}:
    get: { operationId: edgeLbPoolContainer, tags: [Edge-LB routes], summary: Get a pool with its API version,
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`apiVersion`, `name`, and the definition in `v1` or `v2`." }, default: { $ref: "#/components/responses/Error" } } }
  /v2/config:
    get: { operationId: edgeLbV2Config, tags: [Edge-LB routes], summary: List pools in one object,
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v2/pools:
    get: { operationId: edgeLbPools, tags: [Edge-LB routes], summary: List pools,
      responses: { "200": { $ref: "#/components/responses/List" }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: edgeLbCreatePool, tags: [Edge-LB routes], summary: Create a pool,
      description: "Does not wait, so it returns 200 even if a node then rejects the definition; check `results` in `GET /v1/pools/{name}`. Warnings are in the Warning header.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [name, haproxy] } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v2/pools/{name}:
    get: { operationId: edgeLbPool, tags: [Edge-LB routes], summary: Get a pool,
      description: "A V2 definition includes Edge-LB's defaults, except for `count`.",
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
    put: { operationId: edgeLbUpdatePool, tags: [Edge-LB routes], summary: Replace a pool,
      description: "The names in the path and the body must be equal. Responds like `POST /v2/pools`.",
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [name, haproxy] } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
    delete: { operationId: edgeLbDeletePool, tags: [Edge-LB routes], summary: Delete a pool,
      description: "Returns 204.",
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "204": { description: The pool was deleted }, default: { $ref: "#/components/responses/Error" } } }
  /v2/pools/{name}/lbconfig:
    get: { operationId: edgeLbPoolConfig, tags: [Edge-LB routes], summary: Get a pool's HAProxy configuration,
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { description: Plain text, content: { text/plain: { schema: { type: string } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v2/pools/{name}/metadata:
    get: { operationId: edgeLbPoolMetadata, tags: [Edge-LB routes], summary: Get a pool's addresses and ports,
      parameters: [{ name: name, in: path, required: true, schema: { type: string }, example: web }],
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/settings:
    post: { operationId: changeSetting, tags: [Networks and settings], summary: Change a cluster-wide setting,
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [action, key], properties: { action: { enum: [set, unset] }, key: { type: string }, value: { type: [string, number] }, force: { type: boolean }, dryRun: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`key`, `before`, `value`, `dryRun`, and the names of the nodes that keep their own value (`overriddenOn`), need a restart (`restartOn`) or did not respond (`pendingOn`)." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/networks:
    get: { operationId: networks, tags: [Networks and settings], summary: List overlay networks,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has the overlay's keys, `nodeCount`, `containers` and `state`." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: changeNetwork, tags: [Networks and settings], summary: "Create, update or delete an overlay network",
      description: "The node forwards the request to the leader. `ensure` creates a closed network unless it exists, and waits up to 20 seconds for this node's subnets; for an existing network it needs no leader, but fails if the network is disabled or differs. `ipv4: false` creates an IPv6-only network, and an empty `project` removes the project.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [action, name], properties: { action: { enum: [create, ensure, update, delete] }, name: { type: string }, subnet: { type: string }, prefix: { type: integer }, subnet6: { type: string }, prefix6: { type: integer }, ipv4: { type: boolean }, ipv6: { type: boolean }, isolated: { type: boolean }, closed: { type: boolean }, internal: { type: boolean }, project: { type: string }, gateway: { type: string }, dynamic: { type: string }, static: { type: array, maxItems: 128, items: { type: string } }, enabled: { type: boolean }, force: { type: boolean }, dryRun: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`network`, `dryRun` and `pendingOn` (the nodes that have not confirmed the change). `ensure` adds `created`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/networks/{name}:
    get: { operationId: network, tags: [Networks and settings], summary: Show an overlay network and each node's subnets,
      parameters: [{ name: name, in: path, required: true, schema: { type: string } }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "The overlay, with `nodes`. Each has `id`, `name` and `state`, and may have `subnet`, `subnet6`, `containers` and `problem`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/local-networks:
    get: { operationId: localNetworks, tags: [Networks and settings], summary: List this host's local networks,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has `name`, `subnets`, `internal`, `containers`, and the `command` that replaces it with a cluster network." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/migration:
    get: { operationId: migration, tags: [DC/OS routes], summary: Show the migration state of every DC/OS host,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`publishers` (on or off), `problems`, `hosts` and the `next` step. Each host has `address`, `role`, `state` (unmigrated, migrated, rejected, unreachable or decommissioned), `blocksFinish`, `problems` and `next`. A migrated host also has `name`, `mode`, `release` and `publisher` (running, stopped or absent)." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: changePublishers, tags: [DC/OS routes], summary: Start or stop the DC/OS publishers on all hosts,
      description: "`off` finishes the migration. Without `force`, it fails while a host has `blocksFinish` or the list of hosts may be incomplete. Does not wait for the publishers.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [publishers], properties: { publishers: { enum: ["on", "off"] }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: As in GET /v1/migration. }, default: { $ref: "#/components/responses/Error" } } }
  /v1/bindings:
    get: { operationId: bindings, tags: [Virtual IPs], summary: List the bindings,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has a `target` and, in `frameworks`, the groups that may claim it." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: changeBinding, tags: [Virtual IPs], summary: Change a binding,
      description: "`target` is a subnet, hostname, `HOSTNAME/PATH`, wildcard or `:PORT`, and `frameworks` lists groups. `set` replaces the groups, and `remove` without `frameworks` removes the whole binding. A change that cuts off a running service needs `force`, unless it transfers the target to another one.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [action, target], properties: { action: { enum: [add, set, remove] }, target: { type: string }, frameworks: { type: array, minItems: 1, maxItems: 64, items: { type: string } }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`target`, `frameworks`, the frameworks `before` the change, the `losses` of running services, the bound `paths` of the hostname, and the nodes that did not respond (`pendingOn`) or lack the feature (`unsupportedOn`)." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/claims/refused:
    get: { operationId: refusedClaims, tags: [Virtual IPs], summary: List the refused claims,
      description: "`all=true` includes the claims that a binding gives to another running service.",
      parameters: [{ name: all, in: query, schema: { type: boolean } }],
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has the `kind` and `name` of the claim, the refused `service`, the `owner`, the `cause` and the `remedy`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/claims/reserved:
    get: { operationId: reservedClaims, tags: [Virtual IPs], summary: List the claims that are reserved for their owners,
      responses: { "200": { $ref: "#/components/responses/List", description: "Each entry has the `kind` and `name` of the claim, its `owner`, `isOwnerRunning`, and in `until` the time or event that ends the reservation." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/drains:
    get: { operationId: drains, tags: [Tasks and drains], summary: List drained nodes and tasks,
      responses: { "200": { description: Active drains, content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Drain" } } } } }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: drain, tags: [Tasks and drains], summary: Create or cancel a drain,
      description: "A task's `id` is `FRAMEWORK_ID/TASK_ID`, with both parts percent-encoded. Instead of `id`, `ids` lists several targets, which are drained completely or not at all. Without `force`, returns 409 if a service would lose its last backend. Send `drain: false` to the node that created the drain (its `owner`); other nodes return 409.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [target, drain], properties: { target: { enum: [node, task] }, id: { type: string }, ids: { $ref: "#/components/schemas/Texts" }, drain: { type: boolean }, force: { type: boolean } } } } } },
      responses: { "200": { description: "The first created or canceled drain, with a `receipt` and all of them in `drains`. A cancellation omits the IDs that this node has not drained.", content: { application/json: { schema: { $ref: "#/components/schemas/Drain" } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/compose/projects:
    get: { operationId: composeProjects, tags: [Networks and settings], summary: List the Compose projects of all nodes,
      parameters: [{ name: node, in: query, schema: { type: string, enum: [self] } }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`nodes` (with `id`, `name`, `self` and `projects`), and in `unknown` the nodes that did not respond. A project has `project`, `directory`, the services that are placed `here`, `defined` and running (`services`), `containers` with `state`, `health` and `exitCode`, any `waits`, and `files` with the start of each SHA-256 hash." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: changeComposeProject, tags: [Networks and settings], summary: "Record, check or forget a Compose project on this node",
      description: "A node keeps up to 256 projects. `check`, and `record` without `force`, return 409 if a project with other files has the name.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [action, project], properties: { action: { type: string, enum: [record, check, forget] }, project: { type: string }, directory: { type: string }, overrideFile: { type: string }, files: { type: array, items: { type: string } }, selection: { type: array, items: { type: string } }, options: { type: array, items: { type: string } }, here: { type: array, items: { type: string } }, unpinned: { type: array, items: { type: string } }, defined: { type: array, items: { type: string } }, localNetworks: { type: array, items: { type: string } }, digests: { type: array, items: { type: string } }, fingerprint: { type: string }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/drains/connections:
    get: { operationId: drainConnections, tags: [Tasks and drains], summary: Count the connections to a drained node or task,
      description: "Only TCP connections through load balancers count. Give either `node` or `task`, which is the `id` of a drain or `SERVICE.GROUP`. Returns 404 if there is no such drain. A count can miss a connection that is being opened, so wait for `isComplete` twice in a row.",
      parameters: [{ name: node, in: query, schema: { type: string }, example: n2-92aff8eb199b }, { name: task, in: query, schema: { type: string } }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`isComplete`, the total `connections`, the `nodes` that have some (with the counts `l4` and `l7`), and in `unknown` the nodes without a count." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/tasks:
    get: { operationId: tasks, tags: [Tasks and drains], summary: List tasks,
      description: "`all=true` includes unreachable tasks. A page has at most 2 MB; pass its `next` value as `after`.",
      parameters: [
        { name: framework, in: query, schema: { type: string } },
        { name: name, in: query, schema: { type: string } },
        { name: node, in: query, schema: { type: string } },
        { name: all, in: query, schema: { type: boolean } },
        { $ref: "#/components/parameters/limit" },
        { $ref: "#/components/parameters/after" }],
      responses: { "200": { description: "One page of tasks. `total` counts all pages, and `generation` changes with this node's copy of the cluster state.", content: { application/json: { schema: { type: object, required: [generation, total, tasks], properties: { generation: { type: integer }, total: { type: integer }, next: { type: string }, tasks: { type: array, items: { $ref: "#/components/schemas/Task" } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/workloads:
    get: { operationId: workloads, tags: [Tasks and drains], summary: List the containers and tasks of all runtimes,
      description: "`name` is a service, `SERVICE.GROUP`, instance, ID or address, optionally followed by `@NODE`. `all=true` includes unreachable and ended workloads; otherwise, `omittedNodes` names the hosts of the unreachable ones. Pages work as in `GET /v1/tasks`.",
      parameters: [
        { name: name, in: query, schema: { type: string } },
        { name: node, in: query, schema: { type: string } },
        { name: group, in: query, schema: { type: string } },
        { name: runtime, in: query, schema: { type: string } },
        { name: network, in: query, schema: { type: string } },
        { name: all, in: query, schema: { type: boolean } },
        { $ref: "#/components/parameters/limit" }, { $ref: "#/components/parameters/after" }],
      responses: { "200": { $ref: "#/components/responses/Workloads" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/workloads/find:
    get: { operationId: findWorkloads, tags: [Tasks and drains], summary: Resolve a name to the replicas of one service,
      description: "Returns 404 for an unknown name, and 400 with the candidates for an ambiguous one.",
      parameters: [{ name: name, in: query, required: true, schema: { type: string }, example: web }, { $ref: "#/components/parameters/limit" }, { $ref: "#/components/parameters/after" }],
      responses: { "200": { $ref: "#/components/responses/Workloads", description: "Each workload also has `isLocal`, `usesHostNetwork`, the keys of its `tasks`, its `NAME.FRAMEWORK` as `selectorName`, and the `namespaces` of its named virtual IPs." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/workloads/inspect:
    get: { operationId: inspectWorkloads, tags: [Tasks and drains], summary: Describe the replicas of one service,
      description: "Virtual IPs and routes are those of this node's load balancers.",
      parameters: [{ name: name, in: query, required: true, schema: { type: string }, example: web }, { $ref: "#/components/parameters/limit" }, { $ref: "#/components/parameters/after" }],
      responses: { "200": { $ref: "#/components/responses/Workloads", description: "The fields of GET /v1/workloads/find, and `dnsNames`, `vips`, `routes`, `l7Labels`, `networkGroups`, `omittedLabels`, `ignoredLabels` (the names of the labels that only the image supplies), `policies` and any `moreIgnoredLabels` and `drainedSince`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policies:
    get: { operationId: policies, tags: [Network policies], summary: List the network policies,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`policies`, each with its `document` and the number of attachments that it has `selected`, and the fields of GET /v1/policy/nodes." }, default: { $ref: "#/components/responses/Error" } } }
    post: { operationId: changePolicies, tags: [Network policies], summary: Apply and remove network policies,
      description: "The change is atomic, and does not wait for enforcement. `prune` removes every policy that is not in `apply`. A failed test returns 409, except with `dryRun`. Send label values as strings, because JSON parsers read 1.10 as 1.1.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, properties: { apply: { type: array, maxItems: 2000, items: { type: object } }, remove: { type: array, maxItems: 2000, items: { type: string } }, prune: { type: boolean }, dryRun: { type: boolean }, force: { type: boolean } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`dryRun`, `revision`, `changes` (with `name`, `diff` and the `action` create, update, remove or none), and the fields of GET /v1/policy/tests." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policy/nodes:
    get: { operationId: policyNodes, tags: [Network policies], summary: Show which nodes enforce the policies,
      responses: { "200": { $ref: "#/components/responses/Object", description: "The current `revision`, and `nodes` with `id`, `name`, `revision`, `state` and, unless the state is enforcing, a `problem`. `isEscaped` is set if the problem is a selected workload outside the overlays." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policy/tests:
    get: { operationId: policyTests, tags: [Network policies], summary: Run the tests of the policies,
      responses: { "200": { $ref: "#/components/responses/Object", description: "`tests` (with `policy`, `index`, `test` and any `failure`), `warnings` (with `policy`, `path` and `message`) and any `escapes` (with `policy` and `message`): the enforced policies that select a running workload outside the overlays. POST /v1/policies refuses to apply those." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policy/check:
    get: { operationId: policyCheck, tags: [Network policies], summary: Check a connection against the policies,
      description: "The `result` is `allowed`, `refused` or `mixed`.",
      parameters: [
        { name: from, in: query, required: true, schema: { type: string }, example: "192.0.2.1" },
        { name: to, in: query, required: true, schema: { type: string }, example: "9.0.0.2" },
        { name: port, in: query, required: true, schema: { type: string }, example: tcp/80 }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`result`, the number of `omitted` instances, and `paths`. Each path has `client`, `server` and `port` after NAT, `allowed`, `warnings`, any blocking `network`, and `egress` and `ingress` with an `explanation` and the `outcome` open, exempt, allowed, refused or audited. If a `word` of the query also names `services` that were not checked, `otherServices` lists them." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policy/denials:
    get: { operationId: policyDenials, tags: [Network policies], summary: List the cluster's refused and audited traffic,
      description: "`task` matches either end, `port` has a form such as `tcp/80`, `tcp` or `80`, and `since` is in seconds.",
      parameters: [
        { name: outcome, in: query, schema: { enum: [refused, audited] } },
        { name: policy, in: query, schema: { type: string } },
        { name: task, in: query, schema: { type: string } },
        { name: port, in: query, schema: { type: string } },
        { name: since, in: query, schema: { type: integer, minimum: 1, maximum: 2592000 } },
        { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 10000, default: 100 } }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`denials`, latest first, each with its `client`, `server`, `protocol`, `port`, `count`, `lastSeen`, responsible `policies`, and outcome under the `current` policies. `total` counts the matches and `responded` the nodes. `incomplete` lists the nodes whose traffic is missing (no-response, not-enforcing or overflowed)." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/policy/suggestions:
    get: { operationId: policySuggestions, tags: [Network policies], summary: Generate policies from audited traffic,
      description: "With `mode=enforce`, the result includes all audit policies in the mode `enforce`. Requires write access. Returns 404 without an audit policy.",
      parameters: [
        { name: policy, in: query, schema: { type: string } },
        { name: since, in: query, schema: { type: integer, minimum: 1, maximum: 2592000 } },
        { name: mode, in: query, schema: { enum: [audit, enforce] } }],
      responses: { "200": { $ref: "#/components/responses/Object", description: "`policies`, the traffic that they do not allow (`omitted`), `failedTests`, `responded` and `incomplete`." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/traffic:
    get: { operationId: traffic, tags: [Health and diagnosis], summary: Show the traffic between services in the last hour,
      description: "`service` matches either end, and `direction` selects one. `minutes` counts complete minutes before the current one. At most four different queries run at a time; more fail as `busy`.",
      parameters: [
        { name: service, in: query, schema: { type: string } },
        { name: direction, in: query, schema: { enum: [in, out] } },
        { name: node, in: query, schema: { type: string } },
        { name: vip, in: query, schema: { type: string } },
        { name: protocol, in: query, schema: { enum: [tcp, udp, http] } },
        { name: minutes, in: query, schema: { type: integer, minimum: 1, maximum: 60, default: 5 } },
        { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }],
      responses: { "200": { description: "The sum of the nodes' traffic over `seconds`. `pairs` lists those with problems first, `other` is the rest of `total`, and `history` has each minute of the last hour. `incomplete` lists the nodes whose traffic is missing.", content: { application/json: { schema: { type: object, required: [seconds, total, pairs, other, history, nodes, incomplete], properties: { seconds: { type: integer }, total: { $ref: "#/components/schemas/TrafficCounts" }, pairs: { type: array, items: { $ref: "#/components/schemas/TrafficCounts", required: [client, server, protocol, port], properties: { client: { $ref: "#/components/schemas/TrafficParty" }, server: { $ref: "#/components/schemas/TrafficParty" }, protocol: { type: string }, port: { type: integer }, vip: { type: string }, policies: { $ref: "#/components/schemas/Texts", description: The policies that refused the traffic } } } }, other: { $ref: "#/components/schemas/TrafficCounts" }, history: { type: array, items: { $ref: "#/components/schemas/TrafficCounts", required: [at], properties: { at: { type: string } } } }, nodes: { type: array, items: { $ref: "#/components/schemas/TrafficCounts", required: [id, name, since] } }, incomplete: { type: array, items: { type: object, required: [id, name, state, cause], properties: { state: { enum: [no-response, not-counting, overflowed] } } } }, services: { type: array, items: { type: object, required: [name, service, group], properties: { name: { type: string }, service: { type: string }, group: { type: string }, pool: { type: string } } } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/facts:
    get: { operationId: facts, tags: [Health and diagnosis], summary: List this node's copy of the replicated cluster state,
      description: "Unreachable workloads are omitted. The kinds `task`, `endpoint`, `local-endpoint`, `attachment` and `host-ports` select one part of each `workload` fact. The version of a `drain` or `pool` is its time. Each node is the owner of its copy of a `pool`, whose raw HAProxy text is hidden as in `GET /v1/pools`. Pages work as in `GET /v1/tasks`.",
      parameters: [
        { name: kind, in: query, schema: { type: string } },
        { name: owner, in: query, schema: { type: string } },
        { $ref: "#/components/parameters/limit" },
        { $ref: "#/components/parameters/after" }],
      responses: { "200": { description: One page of facts, content: { application/json: { schema: { type: object, required: [generation, total, facts], properties: { generation: { type: integer }, total: { type: integer }, next: { type: string }, facts: { type: array, items: { $ref: "#/components/schemas/Fact" } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/version:
    get: { operationId: version, tags: [Health and diagnosis], summary: Get the agent version,
      responses: { "200": { description: The version in the DC/OS format, content: { application/json: { schema: { type: object, required: [Service, Version], properties: { Service: { const: dcos-net }, Version: { type: string } } } } } } } }
  /v1/hosts/{name}:
    get: { operationId: hosts, tags: [DNS], summary: Resolve a hostname,
      description: "Only local zones are searched. An unknown name returns an empty list with status 200.",
      parameters: [{ $ref: "#/components/parameters/name" }],
      responses: { "200": { description: IPv4 addresses followed by IPv6 addresses, content: { application/json: { schema: { type: array, items: { type: object, required: [host, ip], properties: { host: { type: string }, ip: { type: string } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/services/{name}:
    get: { operationId: services, tags: [DNS], summary: Resolve an SRV name,
      description: "`ip` is omitted if the target has no address in the local zones.",
      parameters: [{ $ref: "#/components/parameters/name" }],
      responses: { "200": { description: One entry per SRV record and target address, content: { application/json: { schema: { type: array, items: { type: object, required: [service, host, port], properties: { service: { type: string }, host: { type: string }, port: { type: integer }, ip: { type: string } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/records:
    get: { operationId: records, tags: [DNS], summary: List DNS records,
      description: "The list is streamed, so it may miss records that change during the request.",
      responses: { "200": { description: All address and SRV records in the local zones, content: { application/json: { schema: { type: array, items: { type: object, required: [name, rtype, host], properties: { name: { type: string }, rtype: { enum: [A, AAAA, SRV] }, host: { type: string } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/dns/zones:
    get: { operationId: dnsZones, tags: [DNS], summary: Get the DNS server status,
      responses: { "200": { description: "The addresses that are `listening` or `waiting` to be bound, the local `zones`, and the upstream resolvers with their health", content: { application/json: { schema: { type: object, required: [listening, waiting, problems, zones, forwarding], properties: { zones: { type: array, items: { type: object, required: [zone, names, records] } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/dns/query:
    get: { operationId: dnsQuery, tags: [DNS], summary: Explain a DNS response,
      description: "Shows the origin of each record, or the upstream resolvers for an external name.",
      parameters: [{ name: name, in: query, required: true, schema: { type: string }, example: ready.spartan }, { name: type, in: query, schema: { type: string, default: A } }],
      responses: { "200": { description: The records and their origins, content: { application/json: { schema: { type: object, required: [asked, type, name, status, records], properties: { status: { type: string }, records: { type: array, items: { type: object, required: [name, type, ttl, data, origins, originCount] } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/dns/names:
    get: { operationId: dnsNames, tags: [DNS], summary: List the short names of containers,
      description: "`name` selects the containers that the name resolves to on this node. An unreachable container is `stale`.",
      parameters: [
        { name: network, in: query, schema: { type: string } },
        { name: name, in: query, schema: { type: string } },
        { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } },
        { name: after, in: query, schema: { type: string } }],
      responses: { "200": { description: One entry per container and network, content: { application/json: { schema: { type: object, required: [total, containers], properties: { total: { type: integer }, next: { type: string }, containers: { type: array, items: { type: object, required: [network, runtimeNetwork, container, id, node, nodeName, stale, addresses, aliases, links] } } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/findings:
    get: { operationId: findings, tags: [Health and diagnosis], summary: List detected problems,
      description: "The most severe come first. In scripts, match on `kind`, because the messages can change.",
      responses: { "200": { description: Findings in descending order of severity, content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/Finding" } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /v1/captures:
    post: { operationId: startCapture, tags: [Health and diagnosis], summary: Start a kernel capture of one flow,
      description: "Then send the packets, and collect the result with the returned `id`. `flow` needs `source` or `destination`, and `sourcePort` or `destinationPort`. A node runs at most four captures at a time.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [flow], properties: { flow: { type: object, required: [protocol], properties: { destinationPort: { type: integer, minimum: 1, maximum: 65535 }, serverPorts: { type: array, maxItems: 3, items: { type: integer, minimum: 1, maximum: 65535 }, description: "The ports that DNAT may lead to, if sourcePort is absent" }, protocol: { enum: [tcp, udp, icmp] }, source: { type: string }, sourcePort: { type: integer, minimum: 1, maximum: 65535, description: "The client's port, or the identifier of an ICMP echo. Without it, the capture follows the first attempt that gets no reply." }, destination: { type: string } } }, peers: { type: array, maxItems: 4, items: { type: string }, description: The names or IDs of other nodes to capture on }, clientNode: { type: string, description: "The node on which the client runs; by default, this node" }, servers: { type: array, maxItems: 8, items: { type: string }, description: The addresses at which the flow should arrive. A foreign DNAT rule that leads elsewhere is reported. }, durationMs: { type: integer, minimum: 100, maximum: 30000, default: 10000 } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object" }, default: { $ref: "#/components/responses/Error" } } }
  /v1/captures/result:
    post: { operationId: finishCapture, tags: [Health and diagnosis], summary: End a capture and explain it,
      description: "You can collect a result once, until 30 seconds after the capture's time limit.",
      requestBody: { required: true, content: { application/json: { schema: { type: object, required: [id], properties: { id: { type: string } } } } } },
      responses: { "200": { $ref: "#/components/responses/Object", description: "`evidence`, and an `explanation` with `kind` (rule, drop, diverted, last-seen, answered or unseen), `cause`, `node`, `container`, `direction`, `rule`, `reason`, `remedy`, a `command` that removes the cause, and `notes` on missing evidence." }, default: { $ref: "#/components/responses/Error" } } }
  /v1/events:
    get: { operationId: events, tags: [Health and diagnosis], summary: Stream changes,
      description: "Each event has `watch`, `at` (Unix time in milliseconds), `status` and `body`. Without `watch`, the body has a `generation` that changes with the cluster state.",
      parameters: [{ name: watch, in: query, description: An API path and query to watch, schema: { type: array, maxItems: 4, items: { type: string } } }],
      responses: { "200": { description: Server-sent events, content: { text/event-stream: { schema: { type: string } } } }, default: { $ref: "#/components/responses/Error" } } }
  /health:
    get: { operationId: health, tags: [Health and diagnosis], summary: Check node health,
      description: "Returns 503 if a network finding is failing (`problems`), otherwise 200. Failing applications (`applicationProblems`) do not count. Other findings are `warnings`.",
      responses: { "200": { $ref: "#/components/responses/Health" }, "503": { $ref: "#/components/responses/Health" } } }
  /v1/debug/controllers:
    get: { operationId: controllers, tags: [Health and diagnosis], summary: List the agent's controllers,
      description: "Controller names can change between releases. Error messages require write access.",
      responses: { "200": { $ref: "#/components/responses/Object", description: "`now`, and `controllers` with `feature`, `name`, `runs`, `failures`, `failuresInARow`, `running` and, where they exist, `lastRun`, `lastDurationMs`, `nextRun` and `lastError` (`at`, `message`)." }, default: { $ref: "#/components/responses/Error" } } }
  /metrics:
    get: { operationId: metrics, tags: [Health and diagnosis], summary: Get Prometheus metrics,
      responses: { "200": { description: Metrics in the Prometheus text format, content: { text/plain: { schema: { type: string } } } } } }
  /v1/metrics:
    get: { operationId: defaultRegistry, tags: [DC/OS routes], summary: Get the default DC/OS metric registry,
      responses: { "200": { description: Metrics in the Prometheus text format, content: { text/plain: { schema: { type: string } } } } } }
  /v1/metrics/{name}:
    get: { operationId: registry, tags: [DC/OS routes], summary: Get a DC/OS metric registry,
      description: "The names are `default`, `dns`, `lashup`, `mesos_listener`, `l4lb` and `overlay`.",
      parameters: [{ name: name, in: path, required: true, schema: { enum: [default, dns, lashup, mesos_listener, l4lb, overlay] }, example: dns }],
      responses: { "200": { description: Metrics in the Prometheus text format, content: { text/plain: { schema: { type: string } } } }, default: { $ref: "#/components/responses/Error" } } }
  /lashup/key:
    get: { operationId: clusterKey, tags: [DC/OS routes], summary: Get the DC/OS cluster ID,
      description: "Returns 404 if the node does not know the ID. Unlike DC/OS, the route never returns the secret key.",
      responses: { "200": { description: The cluster's public key, content: { application/json: { schema: { type: object, required: [zbase32_public_key], properties: { zbase32_public_key: { type: string } } } } } }, default: { $ref: "#/components/responses/Error" } } }
  /status:
    get: { operationId: componentStatus, tags: [DC/OS routes], summary: "Check a component, as in DC/OS 1.11",
      description: "Returns 404 if the component is disabled. For a node's health, use /health.",
      parameters: [{ name: application, in: query, required: true, schema: { enum: [dcos_net, dcos_rest, dcos_overlay, dcos_dns, dcos_l4lb, lashup] }, example: dcos_net }],
      responses: { "200": { description: The component is enabled }, default: { $ref: "#/components/responses/Error" } } }
  /ui/:
    get: { operationId: ui, tags: [Health and diagnosis], summary: Open the web UI,
      description: "The routes under /ui/data/ are internal and can change.",
      responses: { "200": { description: The HTML page, content: { text/html: { schema: { type: string } } } } } }
components:
  parameters:
    name: { name: name, in: path, required: true, schema: { type: string }, example: ready.spartan }
    limit: { name: limit, in: query, schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
    after: { name: after, in: query, description: The `next` value from the previous page, schema: { type: string } }
  responses:
    Workloads: { description: One page of workloads, content: { application/json: { schema: { type: object, required: [total, workloads], properties: { total: { type: integer }, next: { type: string }, workloads: { type: array, items: { $ref: "#/components/schemas/Workload" } } } } } } }
    Object: { description: A JSON object, content: { application/json: { schema: { type: object } } } }
    List: { description: A JSON array, content: { application/json: { schema: { type: array, items: { type: object } } } } }
    OverlayState: { description: The overlay state in the DC/OS format, content: { application/json: { schema: { type: object, required: [network], properties: { network: { type: object, required: [vtep_subnet, vtep_mac_oui] }, agents: { type: array, items: { type: object, required: [ip] } } } } } } }
    Health: { description: The health report (status 503 if the node is unhealthy), content: { application/json: { schema: { type: object, required: [healthy, problems, applicationProblems, warnings], properties: { healthy: { type: boolean }, applicationProblems: { $ref: "#/components/schemas/Texts" }, problems: { $ref: "#/components/schemas/Texts" }, warnings: { $ref: "#/components/schemas/Texts" } } } } } }
    Error:
      description: An error with its cause and a suggested fix
      content:
        application/json:
          schema: { type: object, required: [error], properties: { code: { type: integer, description: Edge-LB routes only }, message: { type: string, description: Edge-LB routes only }, error: { type: object, required: [code, tried], properties: { code: { type: string }, tried: { type: string }, said: { type: string }, remedy: { type: string } } } } }
  schemas:
    TrafficCounts:
      type: object
      required: [successes, failures, sentBytes, receivedBytes, denied, requests, errors]
      properties: { successes: { type: number }, failures: { type: number }, sentBytes: { type: number }, receivedBytes: { type: number }, denied: { type: number }, requests: { type: number }, errors: { type: number } }
    TrafficParty: { type: object, required: [kind, name], properties: { kind: { enum: [service, node, balancer, vip, dns, unknown, external] }, name: { type: string } } }
    Texts: { type: array, items: { type: string } }
    Node:
      type: object
      required: [private_ip, public_ips, hostname, id, status, addresses]
      properties:
        private_ip: { type: string }
        public_ips: { $ref: "#/components/schemas/Texts" }
        hostname: { type: string }
        updated: { type: string }
        id: { type: string }
        role: { enum: [master, agent] }
        status: { enum: [alive, remembered, unreachable, left, unknown] }
        host: { enum: [serving, host-only, silent], description: "The result of this node's probes. host-only answers, but not through the tunnel. Omitted for a live, serving node." }
        since: { type: string }
        age: { type: integer, description: "Seconds since the last change of status" }
        addresses: { $ref: "#/components/schemas/Texts" }
        versions: { type: object, additionalProperties: { type: string } }
        vtep: { $ref: "#/components/schemas/Texts" }
        subnets: { type: object, additionalProperties: { $ref: "#/components/schemas/Texts" } }
        refusal: { type: string, description: "The reason why the leader rejected the whole allocation request" }
        refused: { type: object, additionalProperties: { type: string }, description: "The reasons why the leader rejected individual overlays" }
        path: { description: "The round-trip time (`delayMs`) and the `loss` ratio of the tunnel" }
        self: { const: true }
        leader: { const: true }
        encryption: { type: object, required: [state], properties: { state: { enum: [encrypted, plaintext, cut-off] } } }
        restored: { const: true, description: "Restored from a backup, and has not joined since" }
        unmigrated: { const: true, description: "A DC/OS host that only the publisher knows. It has an empty id." }
    Vip:
      type: object
      required: [vip, protocol, backend, addresses, scheduler, affinity, problems]
      properties:
        vip: { type: string }
        protocol: { enum: [tcp, udp] }
        backend: { type: array, items: { type: object, required: [ip, port, weight, tasks], properties: { ip: { type: string }, port: { type: integer }, weight: { type: integer } } } }
        addresses: { type: array, items: { type: object, required: [ip, kernel, lost], properties: { ip: { type: string }, kernel: { enum: [ok, missing, differs, refused, unknown] }, inDns: { type: boolean }, lost: { type: boolean } } } }
        scheduler: { type: string }
        affinity: { type: integer }
        problems: { $ref: "#/components/schemas/Texts" }
    Drain: { type: object, required: [target, id, since, owner], properties: { target: { enum: [node, task] }, id: { type: string }, since: { type: string }, owner: { type: string }, service: { type: string, description: "`SERVICE.GROUP` of a task" }, instance: { type: string, description: "`INSTANCE@NODE` of a task that has not ended" } } }
    Task:
      type: object
      required: [id, framework, name, agent, addresses, mode, runtime, ports, state, health, owner, observedAt]
      properties:
        id: { type: string }
        framework: { type: object, required: [id, name] }
        name: { type: string }
        group: { type: string }
        service: { type: string }
        agent: { type: object, required: [id, addresses] }
        addresses: { type: array, items: { type: object, required: [address] } }
        mode: { enum: [host, bridge, container] }
        runtime: { enum: [mesos, docker, other] }
        ports: { type: array, items: { type: object, required: [protocol, vips] } }
        identity: { type: object, properties: { labels: { type: object }, groups: { type: array, items: { type: string } }, omitted: { type: integer } } }
        state: { enum: [preparing, running, killing, terminal] }
        health: { enum: [healthy, unhealthy, unknown] }
        owner: { type: string }
        observedAt: { type: string }
        reachable: { const: false }
    Workload:
      type: object
      required: [id, runtime, group, service, instance, runtimeId, node, nodeName, addresses, ports, labels, state, health]
      properties:
        addresses: { type: array, items: { type: object, required: [address, scope], properties: { network: { type: string }, scope: { enum: [overlay, routed, node] } } } }
        ports: { type: array, items: { type: object, required: [protocol, vips] } }
        labels: { type: object }
        state: { enum: [preparing, running, killing, terminal] }
        health: { enum: [healthy, unhealthy, unknown] }
        reachable: { const: false }
        drained: { const: true }
        unregistered: { const: true, description: "The workload has no task, so no load balancer sends it traffic" }
        stale: { const: true, description: "The agent of the workload's node is absent" }
    Fact: { type: object, required: [kind, owner, key, version, observedAt, body], properties: { kind: { type: string }, owner: { type: string }, key: { type: string }, version: { type: integer }, observedAt: { type: integer }, body: { type: object } } }
    Finding:
      type: object
      required: [kind, severity, area, subjects, object, cause, remedy, since]
      properties:
        kind: { type: string, description: "A stable identifier" }
        severity: { enum: [failing, degraded, notice] }
        area: { enum: [network, application], description: "application if a workload or its definition is at fault" }
        isSymptom: { type: boolean, description: Set if the cause is unknown. }
        policies: { $ref: "#/components/schemas/Texts", description: The network policies that refuse the traffic of a notice }
        blocks: { type: string, enum: [tunnel, containers], description: "A firewall rule drops tunnel packets, or no container of the node is reachable" }
        subjects:
          type: array
          items:
            type: object
            required: [type, id]
            properties:
              type: { enum: [node, vip, task, network, hostname, certificate, upstream] }
              id: { type: string }
        object: { type: string }
        cause: { type: string }
        remedy: { type: string }
        since: { type: string }
        owner: { type: string, description: The node that needs the fix. Omitted for this node. }
        impact: { type: string, description: "The effect on clients. Always present for a failing finding." }
