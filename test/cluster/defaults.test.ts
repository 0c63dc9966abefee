import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

/** Prints the ID and program of each process in the caller's network namespace, except the shell and its children. */
const LIST_PROGRAMS = `for process in /proc/[0-9]*; do
  if [ $process != /proc/$$ ] && [ $process/ns/net -ef /proc/$$/ns/net ]; then
    program=$(readlink $process/exe) && echo "\${process##*/} \${program##*/}" || true
  fi
done`;

describeLab("a cluster without isolation, encryption or policy", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const { labs } = lab;
  const shell = (script: string) => lab.onHost(1, "sh", "-ec", script);
  const listLines = async (script: string) => (await shell(script)).split("\n").filter(Boolean);
  const readFilter = () => shell("nft list table inet dcos_tunnel");

  before(async () => {
    await lab.up("--nodes", "2");
    await labs.ok(..."lab run --node 1 --name web -- sleep 1d".split(" "));
    await retry(async () => expect(await readFilter()).to.include("10.77.0.2"));
  });

  it("has only the filters that protect the host, and tracks no VXLAN packet", async () => {
    const tables = await listLines("nft list tables | cut -d ' ' -f 3");
    const others = tables.filter(
      (name) =>
        !["dcos_dns", "dcos_egress", "dcos_host_ports", "dcos_l4lb", "dcos_masquerade", "dcos_traffic"].includes(name),
    );
    expect([...new Set(others)]).to.have.members(["dcos_tunnel", "dcos_overlay", "dcos_transit", "dcos_nat_anchor"]);
    expect(await readFilter()).not.to.match(/\bct |\bnat\b|\bflags owner/);
  });

  it("has no additional device, traffic filter or bridge firewall", async () => {
    const links: { linkinfo?: { info_kind: string; info_data?: Record<string, unknown> } }[] = JSON.parse(
      await shell("ip -json -details link"),
    );
    const details = links.flatMap(({ linkinfo }) => linkinfo ?? []);
    const kinds = details.map(({ info_kind }) => info_kind);
    expect(kinds).to.include("vxlan").and.include("bridge").and.not.include("wireguard").and.not.include("tun");
    expect(details.filter(({ info_data }) => info_data?.["nf_call_iptables"] === 1)).to.deep.equal([]);
    expect(await shell("tc qdisc")).not.to.include("clsact");
    expect(await lab.inContainer("web", "ip", "rule")).not.to.include("32171");
  });

  it("runs no other program than the shell that restarts the DNS process", async () => {
    const { dns } = JSON.parse(await lab.command(1, "status", "--json"));
    const readParent = async (pid: string) => (await shell(`cut -d ' ' -f 4 /proc/${pid}/stat`)).trim();
    const supervisor = await readParent(await readParent(dns.pid));
    const processes = (await listLines(LIST_PROGRAMS)).map((line) => line.split(" "));
    const others = processes.filter(([, program]) => program !== "dcos-net");
    expect(others.map(([pid]) => pid)).to.deep.equal([supervisor]);
  });

  it("replicates no tunnel key and no policy facts", async () => {
    const facts = await lab.command(1, "facts", "--json");
    expect(facts).to.include("tunnelSources");
    expect(facts).not.to.match(/"(?:encryption|leased|hostPorts)":/);
  });

  it("restores the VXLAN filter", async () => {
    const expected = await readFilter();
    for (const damage of ["flush ruleset", "flush chain inet dcos_tunnel prerouting"]) {
      await shell(`nft ${damage}`);
      await retry(async () => expect(await readFilter()).to.equal(expected));
    }
  });
});
