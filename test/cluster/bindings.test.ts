import { renameSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { HealthBody } from "../../diagnosis/agent/health.ts";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

describeLab("label claims in a running cluster", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const addresses = new Map<string, string>();

  before(async () => {
    await lab.up("--nodes", "2", "--l7");
    for (const name of ["shop", "blog"]) {
      await lab.labs.ok("lab", "run", "--node", "2", "--name", name, "--", "dcos-net", "lab", "serve", "--text", name);
      addresses.set(name, await lab.addressOf(name));
      withdraw(name);
    }
  });

  const pathOf = (name: string) => lab.path(2, `tasks/lab-${name}.json`);
  const withdraw = (name: string) => rmSync(pathOf(name), { force: true });
  function declare(name: string, framework: string, vips: readonly string[], labels: object = {}): void {
    const task = { name, addresses: [addresses.get(name)], ports: [{ container: 80, vips }], labels };
    writeFileSync(`${pathOf(name)}.new`, JSON.stringify({ framework, tasks: [task] }));
    renameSync(`${pathOf(name)}.new`, pathOf(name));
  }
  const curl = (host: number, seconds: number, ...args: string[]) =>
    lab.onHost(host, "curl", "-sS", "--max-time", String(seconds), ...args);
  const api = async <T>(host: number, path: string) =>
    JSON.parse(await curl(host, REPLY_SECONDS, `127.0.0.1:62080${path}`)) as T;
  const cli = (host: number, line: string) => lab.onHost(host, "dcos-net", ...line.split(" "));
  const served = async (host: number) =>
    (await api<VipEntry[]>(host, "/v1/vips")).flatMap(({ vip }) => (vip.includes(".dcos-net.") ? [] : vip)).join();
  const warnings = async (host: number) =>
    [...(await api<HealthBody>(host, "/health")).warnings, ...lab.findings(host).map(({ cause }) => cause)].join("\n");
  const warns = (host: number, text: string, isExpected = true) =>
    eventually(
      HANG_MS,
      () => warnings(host),
      (all) => all.includes(text) === isExpected,
    );
  const fetches = (expected: string, ...args: string[]) =>
    eventuallyEquals(
      HANG_MS,
      async () => (await curl(1, PROBE_SECONDS, ...args).catch(String)).split("\n")[0] ?? "",
      expected,
    );

  it("rejects a binding that no label could use, and a comma-separated list of frameworks", async () => {
    const refusal = async (...args: string[]) => (await lab.tryCommand(1, "binding", "add", ...args)).stderr;
    expect(await refusal("10.77.0.2", "blue")).to.include("is an address of node n2, so no label can use it");
    expect(await refusal("9.1.0.0/16", "blue")).to.include("so no label can use it");
    expect(await refusal("x.example.com", "red,blue")).to.include("separate group names with spaces");
    expect(await cli(1, "binding ls")).to.include("there are no bindings");
  });

  it("refuses the addresses of nodes, containers and DNS on every node", async () => {
    const shop = addresses.get("shop");
    declare("blog", "blue", ["10.77.0.2:8080", "[fd77::1]:80", `${shop}:80`, "198.51.100.1:53", "192.0.2.9:80"]);
    for (const host of [1, 2]) {
      await eventuallyEquals(HANG_MS, () => served(host), "192.0.2.9:80");
      await warns(
        host,
        'task lab-blog.0 of blog.blue: VIP label "10.77.0.2:8080" is refused: 10.77.0.2 is an address of node n2',
      );
      expect(await warnings(host))
        .to.include("fd77::1 is an address of node n1")
        .and.include(`${shop} is in network `)
        .and.include("198.51.100.1 is an address of the DNS server");
    }
    await fetches("shop", `http://${shop}/`);
    await fetches("blog", "http://192.0.2.9/");
  });

  restAtFullLevel();

  it("follows a new gateway on another node, a binding and the setting", async () => {
    declare("blog", "blue", ["192.0.2.9:80"]);
    const bridge = "ip link add local0 up type bridge; ip address add 192.0.2.1/24 dev local0";
    await lab.onHost(1, "sh", "-ec", `${bridge}; ip route add 10.99.0.0/24 via 192.0.2.9`);
    await warns(2, "192.0.2.9 is a gateway of node n1");
    expect(await served(2)).to.equal("");
    expect(await cli(2, "binding add 192.0.2.9 blue")).to.include('192.0.2.9/32 is bound to group "blue"');
    await fetches("blog", "http://192.0.2.9/");
    await cli(1, "config set l4lb_label_ranges 203.0.113.0/24");
    await warns(2, "192.0.2.9 is outside l4lb_label_ranges (203.0.113.0/24)");
    await cli(1, "config unset l4lb_label_ranges");
    await eventuallyEquals(HANG_MS, () => served(2), "192.0.2.9:80");
    await cli(1, "binding rm 192.0.2.9");
    await eventuallyEquals(HANG_MS, () => served(2), "");
    withdraw("blog");
    await warns(1, "is refused", false);
  });

  it("gives a hostname to the first group, until a binding transfers or shares it", async () => {
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example" };
    const request = ["--header", "Host: shop.example", "http://10.77.0.1/"];
    declare("shop", "sales", [], labels);
    await fetches("shop", ...request);
    declare("blog", "marketing", [], labels);
    await warns(1, "the hostname shop.example belongs to shop.sales");
    await fetches("shop", ...request);
    expect(await cli(2, "binding set shop.example Marketing").catch(String)).to.include(
      'did you mean the group "marketing"',
    );
    expect(await cli(2, "binding set shop.example marketing")).to.include("shop.sales loses the hostname shop.example");
    await fetches("blog", ...request);
    await warns(1, 'shop.example is bound to group "marketing"');
    await cli(2, "binding add shop.example sales");
    for (const name of ["shop", "blog"]) await fetches(name, ...request);
    await warns(1, "shop.example", false);
    expect(JSON.parse(await cli(1, "binding ls --json"))).to.deep.equal([
      { target: "shop.example", frameworks: ["marketing", "sales"] },
    ]);
    expect(await cli(1, "inspect blog.marketing")).to.include("shop.example → port 80");
    await cli(1, "binding set shop.example/ sales");
    await fetches("shop", ...request);
    expect(await cli(1, "binding set shop.example marketing")).to.include('shop.example/ is bound to group "sales"');
    for (const [line, message] of [
      ["binding rm shop.example Sales", 'the binding has no group "Sales"'],
      ["binding rm other.example", "the binding does not exist"],
      ["binding add 10.1.2.3/8 sales", "the subnet has host bits set"],
    ] as const)
      expect(await cli(1, line).catch(String)).to.include(message);
  });
});
