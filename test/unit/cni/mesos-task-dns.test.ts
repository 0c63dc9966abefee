import { expect } from "chai";
import { createBridgePlugin } from "../../../cni/bridge.ts";
import { mesosTaskDnsPath } from "../../../cni/mesos-task-dns-file.ts";
import { buildSampleConfig } from "../../../containers/cli/cni-samples.ts";
import { requestFlags } from "../../../containers/mesos-setup/flags.ts";
import { FLAGS_REFUSAL_STATE } from "../../../containers/mesos-task-dns/rules.ts";
import { RunningMesosTaskDns } from "../../../containers/mesos-task-dns/start.ts";
import { parsePrefix } from "../../../lib/address.ts";
import type { HttpSend } from "../../../lib/clients/http.ts";
import { Retries } from "../../../lib/scheduling/retries.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { readConfig } from "../../support/agent/settings.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";
import { addHostEnd, callPlugin, cniMachine } from "../../support/cni/host.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const FILE = mesosTaskDnsPath("/state");
const AGENT = "http://127.0.0.1:5051";
const SERVERS = ["198.51.100.1", "192.168.7.1"];

/** Formats one entry of `--default_container_dns` as Mesos reports it. */
function formatEntry(containerizer: string, mode: string, network?: string): string {
  const name = network === undefined ? "" : `  network_name: "${network}"\n`;
  return `${containerizer} {\n  network_mode: ${mode}\n${name}  dns {\n    nameservers: "10.0.0.53"\n  }\n}\n`;
}

describe("the name servers of a Mesos task", () => {
  let files: Files;
  let tasks = 0;

  beforeEach(async () => {
    files = new FakeDisk().files();
    for (const directory of ["/etc", "/run/systemd/resolve", "/proc/sys/kernel/random"]) files.makeDirectory(directory);
    files.write("/proc/sys/kernel/random/boot_id", "11111111-2222-3333-4444-555555555555\n");
    files.write("/etc/resolv.conf", "search lan.test\nnameserver 192.168.7.1\noptions ndots:2 rotate\n");
    await runAgent(undefined);
  });

  /** `reply` is the flag's value or an HTTP status, and undefined without `mesos_agent`. Returns the refusal. */
  async function runAgent(reply: string | number | undefined, settings: object = {}, flags: object[] = []) {
    const text = JSON.stringify({ state_dir: "/state", mesos_agent: reply === undefined ? "" : AGENT, ...settings });
    const { config } = readConfig({ text, file: "config.json", env: {} });
    const clock = fakeClock();
    async function* body(): AsyncGenerator<Uint8Array> {
      yield Buffer.from(
        JSON.stringify({ get_flags: { flags: [{ name: "default_container_dns", value: reply }, ...flags] } }),
      );
    }
    const status = typeof reply === "number" ? reply : 200;
    const http: HttpSend = async () => ({ status, header: () => undefined, body: body() });
    const running = new RunningMesosTaskDns({ config, files, retries: new Retries(clock, SILENT_LOG) });
    if (reply !== undefined)
      running.mesosFlagsRead(await requestFlags({ http, clock }, AGENT, new AbortController().signal));
    return FLAGS_REFUSAL_STATE.read(running.state);
  }

  function add(fields: object = {}, subnet = "10.88.8.0/24", device = "spartan") {
    const kernel = cniMachine();
    addHostEnd(kernel, device);
    const sample = JSON.parse(buildSampleConfig("mesos", "web", [parsePrefix(subnet)], "web0", FILE).text);
    const stdin = {
      ...sample,
      ipMasq: false,
      args: { "org.apache.mesos": { network_info: { name: "web" } } },
      ...fields,
    };
    const { append: _, ...others } = files;
    const input = { kernel, stdin, files: others, env: { CNI_CONTAINERID: `c${++tasks}` } };
    const { exitCode, stdout } = callPlugin(createBridgePlugin("dcos", "", true), input);
    expect(exitCode, stdout).to.equal(0);
    return JSON.parse(stdout).dns ?? {};
  }

  it("are only the node's if tasks can have images, unless the setting is `checked`", async () => {
    const images = [{ name: "image_providers", value: "docker" }];
    // The second run cannot read the flags, and uses the saved ones.
    for (const reply of ["", 503]) {
      await runAgent(reply, {}, images);
      expect(add().nameservers).to.deep.equal(["198.51.100.1", "198.51.100.2", "198.51.100.3"]);
    }
    await runAgent("", { mesos_task_dns: "checked" }, images);
    expect(add().nameservers).to.deep.equal(SERVERS);
  });

  it("are the node's and then the host's, with the host's search domains and options", () => {
    expect(add()).to.deep.equal({ nameservers: SERVERS, search: ["lan.test"], options: ["ndots:2"] });
  });

  it("start with the IPv6 address on an IPv6 network", () => {
    expect(add({}, "fd02::/64").nameservers[0]).to.equal("fd01:d::c633:6401");
  });

  it("include the upstreams of systemd-resolved instead of its stub", () => {
    files.write("/etc/resolv.conf", "nameserver 127.0.0.53\n");
    files.write("/run/systemd/resolve/resolv.conf", "nameserver 198.51.100.2\nnameserver 192.168.7.1\n");
    expect(add().nameservers).to.deep.equal(SERVERS);
  });

  it("are left to Mesos if the host already uses the node's server", () => {
    files.write("/etc/resolv.conf", "nameserver 198.51.100.2\n");
    expect(add()).to.deep.equal({});
  });

  it("are left to the runtime without Mesos, the DNS interface or a valid file", () => {
    expect(add({ args: {} })).to.deep.equal({});
    expect(add({}, undefined, "other")).to.deep.equal({});
    files.write(FILE, "{");
    expect(add()).to.deep.equal({});
    files.remove(FILE);
    expect(add()).to.deep.equal({});
  });

  it("follow the dns section of the configuration", () => {
    expect(add({ dns: { nameservers: ["10.0.0.53"] } })).to.deep.equal({ nameservers: ["10.0.0.53"] });
    expect(add({ dns: { search: ["own.test"] } })).to.deep.include({ nameservers: SERVERS, search: ["own.test"] });
  });

  it("yield to --default_container_dns only on the networks that it covers", async () => {
    const others = formatEntry("mesos", "CNI", "db");
    await runAgent(others + formatEntry("docker", "USER", "web"));
    expect(add().nameservers).to.deep.equal(SERVERS);
    for (const network of ["web", undefined]) {
      await runAgent(others + formatEntry("mesos", "CNI", network));
      expect(add()).to.deep.equal({});
    }
  });

  it("follow the last known flags while Mesos is down or refuses the request", async () => {
    await runAgent(formatEntry("mesos", "CNI"));
    expect(await runAgent(503)).to.equal(undefined);
    expect(await runAgent(403)).to.include("HTTP 403");
    expect(add()).to.deep.equal({});
  });

  it("change with `checked` only if no conflict is possible", async () => {
    const checked = { mesos_task_dns: "checked" };
    for (const reply of [undefined, 403, formatEntry("mesos", "CNI", "db")]) {
      await runAgent(reply, checked);
      expect(add()).to.deep.equal({});
    }
    await runAgent("", { ...checked, dns_upstreams: "10.0.0.53" });
    expect(add()).to.deep.equal({});
    await runAgent("", checked);
    expect(add().nameservers).to.deep.equal(SERVERS);
  });
});
