import { expect } from "chai";
import type { WorkloadEntry, WorkloadPage } from "../../../agent/http/workloads.ts";
import type { SystemdHost } from "../../hosts/systemd-host.ts";
import { PLUGIN_PATH } from "../machine/machine.ts";
import { PROBE_SECONDS, retry } from "../wait.ts";
import { type Driver, PORT, type Spec, type Started } from "./drivers.ts";

// Starts and observes the suite's workloads in the same way for every runtime.

const NODE_DNS = "198.51.100.1";
const CURL_CONNECTION_REFUSED = 7;
/** Below the ephemeral ports, and unlike any other number in the ruleset. */
let nextHostPort = 28_401;

/** A workload that serves its name over HTTP. */
export interface Server extends Started {
  readonly driver: Driver;
  readonly host: SystemdHost;
  readonly name: string;
  readonly hostPort: number;
  readonly pid: string;
  /** Read from the kernel, so that it is independent of the inventory. */
  readonly address: string;
}

export async function startServer(
  host: SystemdHost,
  driver: Driver,
  name: string,
  labels: Spec["labels"] = {},
): Promise<Server> {
  const command = `busybox httpd -f -p ${PORT} -h /tmp/${name}`;
  const script = `mkdir -p /tmp/${name}; echo ${name} >/tmp/${name}/index.html; exec ${command}`;
  const hostPort = nextHostPort++;
  const started = await driver.start(host, { name, script, hostPort, labels });
  const pid = await host.retry(`pgrep --full --exact '${command}'`);
  const address = await host.retry(
    `nsenter --target ${pid} --net ip -4 address show scope global | grep -oP 'inet \\K[\\d.]+'`,
  );
  return { ...started, driver, host, name, hostPort, pid, address };
}

/** Returns `allowed` if the server answers, `refused` if the connection is rejected, and otherwise the failure. */
export async function connect(
  { host, pid }: Server,
  server: Server,
  address = server.address,
  port = PORT,
): Promise<string> {
  const { code, stdout, stderr } = await host.run(`nsenter --target ${pid} --net ${get(address, port)}`);
  if (code === CURL_CONNECTION_REFUSED) return "refused";
  return stdout.trim() === server.name ? "allowed" : stderr + stdout;
}

/** Runs `ps` or `inspect`. */
export async function queryWorkloads(host: SystemdHost, command: string): Promise<readonly WorkloadEntry[]> {
  return (await host.json<WorkloadPage>(`dcos-net ${command} --json`)).workloads;
}

/** Returns the addresses of a name, or the names of an address, as a workload sees them. Throws without a response. */
export async function resolve(client: Server, word: string): Promise<string[]> {
  const query = /^[\d.]+$/.test(word) ? `ptr ${word.split(".").reverse().join(".")}.in-addr.arpa` : `a ${word}`;
  // The other drivers write no resolv.conf, so their workloads name the server.
  const { driver, host, pid } = client;
  const lookUp = `busybox nslookup -type=${query}`;
  const { stdout, stderr } = await host.run(
    ["docker", "podman"].includes(driver.runtime)
      ? `${driver.runtime} exec ${client.instance} ${lookUp}`
      : `nsenter --target ${pid} --net ${lookUp} ${NODE_DNS}`,
  );
  const answers = [...stdout.matchAll(/(?:^Name:.*\nAddress: |\tname = )(\S+)/gm)].map(([, answer = ""]) => answer);
  // The host's resolver gets the short names that the cluster lacks, and refuses them.
  if (answers.length === 0) expect(stdout + stderr, word).to.match(/NXDOMAIN|SERVFAIL|REFUSED/);
  return answers;
}

/** Returns the evidence of everything that exists for a server. `client` is a Docker container on the other node. */
async function findResources(server: Server, client: Server) {
  const { host, address, hostPort, instance, dnsName } = server;
  const readLines = async (script: string) => (await host.must(script)).split("\n").filter((line) => line !== "");
  const findListed = async (on: SystemdHost) =>
    (await queryWorkloads(on, "ps --all")).filter(
      (each) => each.instance === instance || each.addresses.some((own) => own.address === address),
    );
  // A lookup of an unknown container waits in case the container has just started.
  const [addresses, names] = await Promise.all([resolve(client, dnsName), resolve(client, address)]);
  const rules = await readLines("nft list ruleset; iptables-save; ss --listening --tcp --numeric");
  const findRules = (word: string) => rules.filter((line) => line.split(/[^\w.]+/).includes(word));
  return {
    "local entry": await findListed(host),
    "remote entry": await findListed(client.host),
    "DNS name": addresses,
    "reverse name": names,
    lease: await readLines(`find /var/lib/cni/networks -name ${address}`),
    "host port": findRules(String(hostPort)),
    "firewall entry": findRules(address),
  };
}

/** Waits until a server has each resource that its runtime supports, so that a later absence proves a release. */
export async function waitForResources(server: Server, client: Server): Promise<void> {
  const { driver, host, hostPort, name } = server;
  const lacking = Object.keys(driver.lacks ?? {});
  if (lacking.includes("DNS name")) lacking.push("reverse name");
  await retry(async () => {
    const missing = Object.entries(await findResources(server, client)).filter(([, { length }]) => length === 0);
    expect(lacking, `the resources that ${name} may lack`).to.include.members(missing.map(([kind]) => kind));
  });
  if (!lacking.includes("host port")) expect(await client.host.retry(get(host.address, hostPort))).to.equal(name);
}

export function waitForRelease(server: Server, client: Server): Promise<void> {
  return retry(async () => {
    const left = Object.entries(await findResources(server, client)).filter(([, { length }]) => length > 0);
    expect(left, JSON.stringify(left)).to.be.empty;
  });
}

/** For each plugin interface, stops servers so that the runtime's release calls never reach dcos-net. */
export const STOP_WITHOUT_DEL: Readonly<
  Record<Driver["plugin"], (host: SystemdHost, servers: readonly Server[]) => Promise<void>>
> = {
  // The agent serves the driver. Docker retries each call for 15 seconds, and then removes the endpoint anyway.
  async docker(host, servers) {
    await host.must("systemctl stop dcos-net-agent");
    await stopAll(servers).finally(() => host.must("systemctl start dcos-net-agent"));
  },
  // The agent keeps running, so its startup cannot be the cause of the release.
  async cni(host, servers) {
    const [plugin, original, lost] = [`${PLUGIN_PATH}/dcos`, `${PLUGIN_PATH}.original`, "/run/lost-calls"];
    await host.must(`cp --archive ${PLUGIN_PATH} ${original}; rm ${plugin}`);
    await host.write(
      plugin,
      `#!/bin/sh\n[ "$CNI_COMMAND" = DEL ] || exec ${original}/dcos\necho "$CNI_CONTAINERID" >>${lost}\n`,
    );
    await host.must(`chmod +x ${plugin}`);
    await stopAll(servers).finally(() => host.must(`mv ${original}/dcos ${plugin}`));
    expect(await host.json(`sort --unique ${lost} | wc --lines`), "lost DEL calls").to.equal(servers.length);
  },
};

export async function stopAll(servers: readonly Server[]): Promise<void> {
  await Promise.all(servers.map((server) => server.stop()));
}

function get(address: string, port: number): string {
  return `curl --fail --silent --show-error --max-time ${PROBE_SECONDS} http://${address}:${port}`;
}
