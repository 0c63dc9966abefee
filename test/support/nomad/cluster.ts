import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { SystemdHost } from "../../hosts/systemd-host.ts";
import type { SystemdLan } from "../../hosts/systemd-lan.ts";
import { imageScript } from "../machine/image.ts";

// Runs real Nomad on systemd hosts, with ACLs and mutual TLS. The configuration has nothing that concerns dcos-net.

const PROGRAM = process.env["NOMAD"] || join(import.meta.dir, "../../../.cache/nomad/nomad");
/** The reason why Nomad cannot run, if any. */
export const NOMAD_UNAVAILABLE = existsSync(PROGRAM)
  ? undefined
  : "NOMAD is not set to an existing program, and make test-full has not fetched Nomad with micromamba";

/** Every client has BusyBox as this Docker image, and as the root of its `exec` tasks. */
export const NOMAD_IMAGE = "busybox:1.37";
const ROOTFS = "/opt/nomad-root";
export const SERVER_UNIT = "nomad-server";
/** The server shares a host with a client, which has the default ports. */
const SERVER_PORTS = { http: 5646, rpc: 5647, serf: 5648 };
/** The server's API on its own host. */
export const SERVER_URL = `https://127.0.0.1:${SERVER_PORTS.http}`;
const TLS = "/etc/nomad.d/tls";
const ENVIRONMENT = "/root/nomad.env";
const CGROUPS = "/cgroup-v1";

/** The v1 hierarchies of this machine that Nomad uses, such as `cpu,cpuacct`. */
const HIERARCHIES = readFileSync("/proc/self/cgroup", "utf8")
  .split("\n")
  .map((line) => line.split(":")[1] ?? "")
  .filter((controllers) => /\b(cpu|cpuacct|cpuset|memory|freezer|devices|pids)\b/.test(controllers));
/** The reason why `lendCgroups` cannot enable the `exec` driver, if any. */
export const EXEC_UNAVAILABLE =
  HIERARCHIES.length > 0 ? undefined : "Nomad's exec driver needs cgroup controllers, which only cgroup v1 can lend";

/** Prefixes a script with the settings and the management token for the `nomad` command. */
export function asOperator(script: string): string {
  return `cd /root; . ${ENVIRONMENT}\n${script}`;
}

/** Queries Nomad's API through a host's client. */
export function queryNomad<T>(host: SystemdHost, path: string): Promise<T> {
  return host.json(
    asOperator(`curl --fail --silent --show-error --cacert $NOMAD_CACERT --cert $NOMAD_CLIENT_CERT \
      --key $NOMAD_CLIENT_KEY --header "X-Nomad-Token: $NOMAD_TOKEN" "$NOMAD_ADDR${path}"`),
  );
}

/**
 * Reboots a host with its own subtree of each cgroup v1 hierarchy. Nomad disables its `exec` driver without cgroup
 * controllers, which the hosts lack. Call this before `startNomad`.
 */
export async function lendCgroups({ gateway }: SystemdLan, host: SystemdHost): Promise<void> {
  await host.shutDown();
  await gateway.script(`
    mkdir -p /run/hierarchy
    for controllers in ${HIERARCHIES.join(" ")}; do
      mount -t cgroup -o $controllers cgroup /run/hierarchy
      for group in /run/hierarchy/${gateway.cgroup} /run/hierarchy/${gateway.cgroup}/${host.name}; do
        mkdir -p $group
        for file in cpuset.cpus cpuset.mems; do [ ! -e $group/$file ] || cat $group/../$file >$group/$file; done
      done
      for controller in $(echo $controllers | tr , ' '); do
        mkdir -p /disks/${host.name}/root${CGROUPS}/$controller
        mount --bind $group /disks/${host.name}/root${CGROUPS}/$controller
      done
      umount /run/hierarchy
    done`);
  await host.boot();
}

/** Starts a server on `server`, and a client on each of `clients`. Both are enabled at boot. */
export async function startNomad(server: SystemdHost, clients: readonly SystemdHost[]): Promise<void> {
  const hosts = [...new Set([server, ...clients])];
  const token = crypto.randomUUID();
  await Promise.all(hosts.map((host) => install(host, token)));
  const certificates = await server.must(`
    cd "$(mktemp -d)"
    { nomad tls ca create; for role in server client cli; do nomad tls cert create -$role; done; } >&2
    tar -cz . | base64 --wrap=0`);
  for (const host of hosts) await host.must(`mkdir -p ${TLS}; echo ${certificates} | base64 -d | tar -xzC ${TLS}`);

  await startAgent(server, SERVER_UNIT, "server", {
    ports: SERVER_PORTS,
    advertise: { http: server.address, rpc: server.address, serf: server.address },
    // Allocations must outlive a reboot of their host.
    server: { enabled: true, bootstrap_expect: 1, heartbeat_grace: "10m" },
  });
  await server.retry(asOperator(`echo ${token} | nomad acl bootstrap -address ${SERVER_URL} -`));
  await Promise.all(clients.map((client) => startClient(client, server)));
}

/** Waits until a client has registered with the server, and returns its node ID. */
export function waitForClient(host: SystemdHost): Promise<string> {
  return host.retry(
    asOperator(`nomad node status -self -t '{{if eq .Status "ready"}}{{.ID}}{{end}}' | grep -E '^[0-9a-f-]{36}$'`),
  );
}

async function install(host: SystemdHost, token: string): Promise<void> {
  await host.must(`
    install ${await host.upload(PROGRAM)} /usr/bin/nomad
    ${imageScript(ROOTFS, `${ROOTFS}.tar`)}
    printf 'root:x:0:0::/:/bin/sh\\nnobody:x:65534:65534::/:/bin/sh\\n' >${ROOTFS}/etc/passwd
    docker import --change 'CMD ["/bin/sleep", "1000d"]' ${ROOTFS}.tar ${NOMAD_IMAGE}`);
  await host.write(
    ENVIRONMENT,
    `export NOMAD_ADDR=https://127.0.0.1:4646 NOMAD_TOKEN=${token} NOMAD_CACERT=${TLS}/nomad-agent-ca.pem
    export NOMAD_CLIENT_CERT=${TLS}/global-cli-nomad.pem NOMAD_CLIENT_KEY=${TLS}/global-cli-nomad-key.pem
    export CHECKPOINT_DISABLE=1 NOMAD_CLI_SHOW_HINTS=0`,
  );
}

async function startClient(host: SystemdHost, server: SystemdHost): Promise<void> {
  // Only Nomad sees the lent cgroups, because systemd needs the v2 hierarchy. All other mounts still propagate.
  await host.write(
    "/usr/local/bin/with-cgroups",
    `#!/bin/sh
    [ -d ${CGROUPS} ] || exec "$@"
    exec unshare --mount --propagation unchanged sh -ec '
      mount --make-rprivate /sys
      umount --lazy /sys/fs/cgroup
      mount -t tmpfs tmpfs /sys/fs/cgroup
      for controller in $(ls ${CGROUPS}); do
        mount --mkdir --bind --make-private ${CGROUPS}/$controller /sys/fs/cgroup/$controller
      done
      exec "$@"' - "$@"`,
  );
  await host.must("chmod +x /usr/local/bin/with-cgroups");
  const client = {
    enabled: true,
    servers: [`${server.address}:${SERVER_PORTS.rpc}`],
    network_interface: "host0",
    cpu_total_compute: 8000,
    memory_total_mb: 8000,
    gc_disk_usage_threshold: 100,
    gc_inode_usage_threshold: 100,
    chroot_env: { [ROOTFS]: "/" },
    options: {
      // The cloud fingerprinters would query metadata addresses.
      "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
      "fingerprint.allowlist": "arch,bridge,cgroup,cni,cpu,host,memory,network,nomad,plugins_cni,signal,storage",
      "driver.allowlist": "docker,exec",
    },
  };
  await host.write(
    "/etc/nomad.d/docker.hcl",
    `plugin "docker" {
      config {
        infra_image = "${NOMAD_IMAGE}"
        gc { image = false }
      }
    }`,
  );
  await startAgent(host, "nomad", "client", { client });
  await waitForClient(host);
}

async function startAgent(host: SystemdHost, unit: string, role: "server" | "client", settings: object): Promise<void> {
  const config = {
    data_dir: `/var/lib/${unit}`,
    disable_update_check: true,
    disable_anonymous_signature: true,
    consul: { auto_advertise: false, server_auto_join: false, client_auto_join: false },
    acl: { enabled: true },
    tls: {
      http: true,
      rpc: true,
      verify_server_hostname: true,
      verify_https_client: true,
      ca_file: `${TLS}/nomad-agent-ca.pem`,
      cert_file: `${TLS}/global-${role}-nomad.pem`,
      key_file: `${TLS}/global-${role}-nomad-key.pem`,
    },
    ...settings,
  };
  await host.write(`/etc/${unit}.d/nomad.json`, JSON.stringify(config));
  await host.write(
    `/etc/systemd/system/${unit}.service`,
    `[Unit]
    Wants=network-online.target
    After=network-online.target docker.service
    [Service]
    Type=notify
    ExecStart=${role === "client" ? "/usr/local/bin/with-cgroups " : ""}/usr/bin/nomad agent -config /etc/${unit}.d
    ExecReload=/bin/kill -HUP $MAINPID
    KillMode=process
    KillSignal=SIGINT
    Restart=on-failure
    [Install]
    WantedBy=multi-user.target`,
  );
  await host.must(`systemctl enable --now ${unit}`);
}
