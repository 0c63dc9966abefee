import type { LabStatus } from "../lab/status.ts";
import { withImage } from "./demo-docker.ts";
import {
  type DemoLab,
  inContainer,
  inDockerContainer,
  type LabCommand,
  onHost,
  onMachine,
  requireMatch,
} from "./demo-lab.ts";

const IMAGE = "busybox";
const VIP = "web.lab.l4lb.thisdcos.directory";
const SERVERS = ["cni-web", "docker-web"];
/** Enough requests that a random choice practically never misses a server. */
const REQUESTS = 30;

/** The fields of `node ls --json` that the demo reads. */
interface NodeEntry {
  readonly self: boolean;
  readonly subnets?: { readonly dcos: readonly string[] };
}

export function printHeading(text: string): void {
  console.log(`\n== ${text}`);
}

function printResult(text: string): void {
  console.log(text.replaceAll(/^/gm, "  "));
}

/** Runs the demo's steps. Throws if a result is wrong. */
export async function showSteps(lab: DemoLab): Promise<void> {
  printHeading("Start two hosts, n1 and n2: network namespaces, each with an agent and a Docker engine");
  await lab.show(onMachine("up", "--nodes", "2", "--docker", "--ipv4-only"));
  await withImage(async (tar) => {
    for (const host of ["n1", "n2"]) await lab.run(onHost(host, "docker", "import", tar, IMAGE));
  });

  printHeading("Start a CNI container and a Docker container on each host: clients on n1, web servers on n2");
  await startContainers(lab);

  printHeading("Each host has a /24 of the overlay: CNI uses the lower half, and Docker the upper half");
  const dockerClient = await showAddresses(lab, "n1", "client");
  await showAddresses(lab, "n2", "web");

  printHeading("Connect across hosts by name: from Docker to CNI, and from CNI to Docker");
  const toCni = fromDocker(`wget -qO- ${containerUrl("cni-web")}`);
  await showResponse(lab, toCni, new RegExp(`^cni-web\n.*\nclient ${RegExp.escape(dockerClient)}$`));
  await showResponse(lab, fromCni(containerUrl("docker-web")), /^200 .*\ndocker-web$/);

  printHeading("Connect through one virtual IP, which load balances across both servers");
  await lab.waitFor(onHost("n1", "dcos-net", "vip", "ls"), new RegExp(`^${RegExp.escape(VIP)}:80 .* 2/2 .* ok$`, "m"));
  await showBalancing(lab, fromDocker(`for i in $(seq ${REQUESTS}); do wget -qO- http://${VIP}; done`));
  await showBalancing(lab, fromCni("--count", String(REQUESTS), `http://${VIP}`));
}

async function startContainers(lab: DemoLab): Promise<void> {
  const cni = (host: string, name: string, rest: string): LabCommand =>
    onMachine(...`run --node ${host} --name ${name} ${rest}`.split(" "));
  const docker = (host: string, name: string, rest: string): LabCommand =>
    onHost(host, ...`docker run -d --network dcos --name ${name} ${rest}`.split(" "));
  await lab.show(cni("n1", "cni-client", "-- sleep 1h"));
  await lab.show(cni("n2", "cni-web", "--vip web:80 -- dcos-net lab serve"));
  await lab.show(docker("n1", "docker-client", `${IMAGE} sleep 1h`));
  const labels = "-l dcos.framework=lab -l VIP_0=/web:80";
  await lab.show(docker("n2", "docker-web", `-h docker-web --expose 80 ${labels} ${IMAGE} httpd -f`));
}

/** Prints and checks the addresses of a host's containers. Returns the Docker container's address. */
async function showAddresses(lab: DemoLab, host: string, role: string): Promise<string> {
  const [cniName, dockerName] = [`cni-${role}`, `docker-${role}`];
  const nodes: readonly NodeEntry[] = JSON.parse(await lab.run(onHost(host, "dcos-net", "node", "ls", "--json")));
  const subnet = nodes.find(({ self }) => self)?.subnets?.dcos[0] ?? "";
  const { containers }: LabStatus = JSON.parse(await lab.run(onMachine("status", "--json")));
  const cni = containers.find(({ name }) => name === cniName)?.addresses[0] ?? "";
  const format = "{{.NetworkSettings.Networks.dcos.IPAddress}}";
  const docker = await lab.run(onHost(host, "docker", "inspect", "--format", format, dockerName));
  if (docker === "") throw new Error(`${dockerName} has no address, so it is not running`);
  printResult(`${host}  ${subnet}    ${cniName.padEnd(10)}  ${cni}    ${dockerName.padEnd(13)}  ${docker}`);
  if (findHalf(subnet, cni) !== "lower" || findHalf(subnet, docker) !== "upper")
    throw new Error(`the containers of ${host} are not in the two halves of ${subnet}`);
  return docker;
}

function findHalf(subnet: string, address: string): "lower" | "upper" | undefined {
  const [, network, last] = /^(.*)\.(\d+)$/.exec(address) ?? [];
  if (subnet !== `${network}.0/24`) return undefined;
  return Number(last) < 128 ? "lower" : "upper";
}

function containerUrl(name: string): string {
  return `http://${name}.lab.containerip.dcos.thisdcos.directory`;
}

function fromDocker(script: string): LabCommand {
  return inDockerContainer("n1", "docker-client", script);
}

/** A lab's CNI containers share the machine's /etc/resolv.conf, so the client must name the cluster's DNS server. */
function fromCni(...args: string[]): LabCommand {
  return inContainer("cni-client", "dcos-net", "lab", "fetch", "--resolver", "198.51.100.1", ...args);
}

async function showResponse(lab: DemoLab, request: LabCommand, wanted: RegExp): Promise<void> {
  // The server must listen, and its name must reach the client's host.
  await lab.waitFor(request, wanted);
  const response = await lab.show(request);
  requireMatch(response, wanted);
  printResult(response);
}

/** Fails unless every request is answered and both servers respond. */
async function showBalancing(lab: DemoLab, requests: LabCommand): Promise<void> {
  const lines = (await lab.show(requests)).split("\n");
  const counts = SERVERS.map((server) => lines.filter((line) => line === server).length);
  const total = counts.reduce((sum, count) => sum + count);
  const shares = SERVERS.map((server, index) => `${counts[index]} by ${server}`);
  printResult(`${total} of ${REQUESTS} requests answered: ${shares.join(", ")}`);
  if (total !== REQUESTS) throw new Error("some requests were not answered");
  if (counts.includes(0)) throw new Error("one server received no requests");
}
