// Stands in for Mesos's CNI port mapper: calls the delegate plugin, and publishes host ports with iptables.

interface Config {
  readonly name: string;
  readonly chain: string;
  readonly excludeDevices: readonly [string];
  readonly delegate: { readonly type: string };
  readonly args: Readonly<Record<string, { readonly network_info: { readonly port_mappings: readonly Mapping[] } }>>;
}

interface Mapping {
  readonly host_port: number;
  readonly container_port: number;
}

const { CNI_COMMAND, CNI_CONTAINERID, CNI_PATH = "" } = process.env;
const { name, chain, excludeDevices, delegate, args }: Config = await Bun.stdin.json();
const plugin = Bun.which(delegate.type, { PATH: CNI_PATH });
const result = await Bun.$`${plugin} <${Response.json({ name, ...delegate })}`.text();
const comment = `container_id: ${CNI_CONTAINERID}`;
const NAT = ["iptables", "-w", "-t", "nat"];

if (CNI_COMMAND === "ADD") {
  const [address] = JSON.parse(result).ip4.ip.split("/");
  if ((await Bun.$`${NAT} -N ${chain}`.quiet().nothrow()).exitCode === 0) {
    await Bun.$`${NAT} -A PREROUTING -m addrtype --dst-type LOCAL -j ${chain}`;
    await Bun.$`${NAT} -A OUTPUT ${"!"} -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j ${chain}`;
  }
  for (const { host_port, container_port } of args["org.apache.mesos"]?.network_info.port_mappings ?? []) {
    const match = [
      "!",
      "-i",
      excludeDevices[0],
      "-p",
      "tcp",
      "--dport",
      host_port,
      "-m",
      "comment",
      "--comment",
      comment,
    ];
    await Bun.$`${NAT} -A ${chain} ${match} -j DNAT --to-destination ${address}:${container_port}`;
  }
  console.log(result);
} else {
  const rules = (await Bun.$`${NAT} -S ${chain}`.text()).split("\n").filter((line) => line.startsWith("-A"));
  for (const [index, rule] of [...rules.entries()].toReversed()) {
    if (rule.includes(`"${comment}"`)) await Bun.$`${NAT} -D ${chain} ${index + 1}`;
  }
}

export {};
