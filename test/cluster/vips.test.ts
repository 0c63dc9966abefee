import { expect } from "chai";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { BROKEN_TASKS, type BrokenTask, TRIAL } from "../support/diagnosis/broken-tasks.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

const ALL = [1, 2, 3] as const;
const NAME = "web.lab.l4lb.thisdcos.directory";

describeLab("virtual IPs on three hosts", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  let address: string;

  before(async () => {
    await lab.up("--nodes", "3");
    for (const number of ALL) await serve(number, `web${number}`);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1h");
    await isBackedBy(3);
    address = (await vip(1)).addresses.find(({ ip }) => !ip.includes(":"))?.ip ?? "none";
  });

  const listens = (name: string, port = "80") =>
    lab.inContainer(name, "dcos-net", "lab", "fetch", "--wait", String(REPLY_SECONDS), `http://127.0.0.1:${port}/`);
  const serve = async (number: number, name: string, vip = "web:80", port = "80", task = "web") => {
    await lab.labs.ok(
      ...["lab", "run", "--node", String(number), "--name", name, "--task", task, "--vip", vip],
      ...["--", "dcos-net", "lab", "serve", "--port", port, "--text", name],
    );
    await listens(name, port);
  };
  const stop = (name: string) => lab.labs.ok("lab", "stop", "--name", name);
  const vips = async (number: number, name = "web.lab:80") =>
    JSON.parse(
      await lab.onHost(number, "curl", "-sS", `http://127.0.0.1:62080/v1/vips?vip=${name}`),
    ) as readonly VipEntry[];
  const vip = async (number: number): Promise<VipEntry> => {
    const [found] = await vips(number);
    if (found === undefined) throw new Error(`n${number} knows no virtual IP of that name`);
    return found;
  };
  /** Waits until `count` IPv4 backends accept new connections on every host. */
  const isBackedBy = (count: number) =>
    eventually(
      HANG_MS,
      async () => Promise.all(ALL.map((number) => vips(number))),
      (all) =>
        all.every(([entry]) => {
          const live = entry?.backend.filter(({ ip, weight }) => weight > 0 && !ip.includes(":"));
          return live?.length === count && entry?.addresses.every(({ kernel }) => kernel === "ok");
        }),
    );
  const fetch = (from: string, count: number, seconds = REPLY_SECONDS) =>
    lab.inContainer(
      from,
      "dcos-net",
      "lab",
      "fetch",
      "--timeout",
      `${seconds}`,
      "--count",
      `${count}`,
      `http://${address}/`,
    );
  const servers = (output: string): string[] => [...new Set(output.match(/^web\d$/gm))].sort();

  /** Returns the first failed hop that `trace vip` reports on host 1. */
  async function broken(...target: readonly string[]): Promise<string> {
    const { stdout, stderr } = await lab.labs.run(
      ...["lab", "exec", "--node", "1", "--", "dcos-net", "trace", "vip", ...target, "--json"],
    );
    if (stdout === "") return stderr;
    const { broken: hop } = JSON.parse(stdout) as { readonly broken?: { readonly hop: string; readonly text: string } };
    return hop === undefined ? "nothing" : `${hop.hop}: ${hop.text}`;
  }

  const named = (wanted: RegExp, ...target: readonly string[]) =>
    eventually(
      HANG_MS,
      () => broken(...target),
      (message) => wanted.test(message),
    );

  it("have the same address on all hosts and reach every instance by name from hosts and containers", async () => {
    const all = await Promise.all(ALL.map((number) => vip(number)));
    expect(new Set(all.map(({ addresses }) => addresses.map(({ ip }) => ip).join(" "))).size).to.equal(1);
    expect(servers(await fetch("client", 40))).to.deep.equal(["web1", "web2", "web3"]);
    const byName = ["dcos-net", "lab", "fetch", "--resolver", "198.51.100.1", "--count", "5", `http://${NAME}/`];
    expect(await lab.inContainer("client", ...byName)).to.match(/^web\d$/m);
    for (const number of ALL) {
      const output = await lab.onHost(number, "dcos-net", "lab", "fetch", "--count", "40", `http://${address}/`);
      expect(servers(output)).to.deep.equal(["web1", "web2", "web3"]);
    }
  });

  it("let an instance reach itself through its own virtual IP", async () => {
    expect(servers(await fetch("web1", 40))).to.deep.equal(["web1", "web2", "web3"]);
  });

  it("lose no requests while an instance is replaced", async () => {
    // `lab run --vip` would publish the new instance before its server listens.
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "spare", "--", "dcos-net", "lab", "serve");
    await listens("spare");
    const spare = { addresses: [await lab.addressOf("spare")], ports: [{ container: 80, vips: ["/web:80"] }] };
    let isChanging = true;
    const change = async () => {
      await stop("web2");
      lab.setTask(2, "joining", spare);
      await isBackedBy(3);
    };
    const load = async () => {
      while (isChanging) expect((await fetch("client", 400)).match(/^200 /gm)).to.have.length(400);
    };
    await Promise.all([
      load(),
      change().finally(() => {
        isChanging = false;
      }),
    ]);
    lab.setTask(2, "joining");
    await isBackedBy(2);
    await stop("spare");
    await serve(2, "web2");
    await isBackedBy(3);
  });

  restAtFullLevel();

  it("keep working at the same address while agents are killed and restarted", async () => {
    const running = fetch("client", 600);
    for (const number of [1, 2, 3]) {
      await lab.signal(number, "SIGKILL");
      await lab.start(number);
    }
    expect((await running).match(/^200 /gm)).to.have.length(600);
    await isBackedBy(3);
    for (const number of ALL) expect((await vip(number)).addresses.map(({ ip }) => ip)).to.include(address);
  });

  it("are restored after deletion, and the status reports the repair", async () => {
    for (const command of [
      ["nft", "delete", "table", "inet", "dcos_l4lb"],
      ["nft", "flush", "ruleset"],
      ["ip", "link", "delete", "minuteman"],
    ]) {
      await lab.onHost(1, ...command);
      await eventually(
        HANG_MS,
        // A connection opened while the rules are missing never completes.
        () => fetch("client", 1, PROBE_SECONDS).catch(String),
        (output) => /^200 /m.test(output),
      );
    }
    const status = ["dcos-net", "--config", lab.path(1, "config.json"), "status", "--verbose"];
    await eventually(
      HANG_MS,
      () => lab.onHost(1, ...status),
      (text) => /repaired +.*table inet dcos_l4lb/.test(text),
    );
  });

  it("drain backends at an operator's request", async () => {
    const drain = (...args: string[]) => lab.onHost(1, "dcos-net", "drain", ...args);
    await drain("node", "n2");
    await isBackedBy(2);
    expect(servers(await fetch("client", 30))).to.deep.equal(["web1", "web3"]);
    await drain("node", "n2", "--off");
    await drain("task", "web3");
    await eventually(
      HANG_MS,
      async () => servers(await fetch("client", 30)),
      (seen) => seen.join() === "web1,web2",
    );
    await drain("task", "web3", "--off");
    await isBackedBy(3);
  });

  it("drop the backends of a dead host unless no other backends remain", async () => {
    await serve(3, "lone3", "lone:80", "80", "lone");
    await named(/^nothing$/, "lone.lab:80");
    await Promise.all([lab.plug(3, false), lab.signal(3, "SIGKILL")]);
    await eventually(
      HANG_MS,
      async () => servers(await fetch("client", 30)),
      (seen) => seen.join() === "web1,web2",
    );
    const { stdout } = await eventually(
      HANG_MS,
      () => lab.tryCommand(1, "trace", "vip", "lone.lab:80"),
      (result) => result.stdout.includes("are unreachable"),
    );
    expect(stdout).to.match(/^first broken hop: task: .*unreachable \(node n3\); keeping the last known backends/m);
    await named(/^nothing$/, "web.lab:80");
    await lab.plug(3, true);
    await lab.start(3);
    await isBackedBy(3);
    await stop("lone3");
  });

  describe("have a trace that diagnoses", () => {
    afterEach(() => lab.setTask(1, "trial"));

    const TASKS: readonly BrokenTask[] = [
      ...BROKEN_TASKS,
      ["another port", TRIAL, /^label: trial.lab has tcp port 80, but not port 81/, "trial.lab:81"],
      [
        "a backend that nothing routes to",
        { ...TRIAL, addresses: ["203.0.113.9"] },
        /^route: this node has no route to backend 203\.0\.113\.9:80 \(trial\)/,
      ],
      [
        "a backend that doesn't exist",
        { ...TRIAL, addresses: ["9.0.9.9"] },
        /^(?:route: this node has no route to backend 9\.0\.9\.9:80|backend: .* \(trial\) does not respond)/,
      ],
    ];
    for (const [fault, message, wanted, target = "trial.lab"] of TASKS) {
      it(fault, async () => {
        lab.setTask(1, "trial", message);
        await named(wanted, target);
      });
    }

    it("a port with no listener", async () => {
      const client = await lab.addressOf("client");
      lab.setTask(1, "trial", { ...TRIAL, addresses: [client] });
      await named(
        /^backend: backend 9\.0\.\d\.\d:80 \(trial\) refuses connections: the container is not listening on any tcp/,
        "trial.lab",
      );
    });

    it("a firewall in front of a backend", async () => {
      await lab.inContainer(
        "web2",
        "sh",
        "-c",
        "nft add table inet t; nft 'add chain inet t c { type filter hook input priority 0; policy drop; }'",
      );
      await named(/^backend: backend 9\.0\.\d\.\d:80 \(web2\) does not respond/, "web.lab");
      await lab.inContainer("web2", "nft", "delete", "table", "inet", "t");
      await named(/^nothing$/, "web.lab");
    });

    it("an address that belongs to a named virtual IP", async () => {
      lab.setTask(1, "trial", { ...TRIAL, ports: [{ container: 80, vips: [`${address}:80`] }] });
      await named(/^address: tcp ip .* is not served: tcp web\.lab:80 has the same address/, address);
    });

    it("an operator's drain", async () => {
      lab.setTask(1, "trial", { ...TRIAL, addresses: [await lab.addressOf("web1")] });
      await named(/^nothing$/, "trial.lab");
      await lab.onHost(1, "dcos-net", "drain", "task", "trial", "--force");
      await named(/^task: .*trial: an operator drained it or its node/, "trial.lab");
      await lab.onHost(1, "dcos-net", "drain", "task", "trial", "--off");
    });

    it("a container without a route", async () => {
      const netns = await lab.netnsOf("client");
      await lab.inContainer("client", "ip", "route", "del", "default");
      await named(/^route: container .* has no route to tcp /, "web.lab:80", "--from", netns);
      const gateway = (await lab.addressOf("client")).replace(/\d+$/, "1");
      await lab.inContainer("client", "ip", "route", "add", "default", "via", gateway);
    });

    it("services deleted by another process", async () => {
      const wanted = /^kernel: (?:restored missing kernel objects: |service .* is (?:not|out of sync) in the kernel)/;
      // The agent's periodic check sometimes repairs the damage before the trace runs.
      const deletedAndTraced = async () => {
        await lab.labs.exec({ node: "1" }, "nft", "delete", "table", "inet", "dcos_l4lb");
        return broken("web.lab:80");
      };
      await eventually(HANG_MS, deletedAndTraced, (message) => wanted.test(message));
      await named(/^nothing$/, "web.lab:80");
    });

    it("a data plane that the kernel does not support", async () => {
      const config = lab.config(2);
      await lab.signal(2, "SIGTERM");
      lab.configure(2, { ...config, l4lb: "ipvs" });
      await lab.start(2);
      const request = () => lab.labs.exec({ node: "2" }, "dcos-net", "trace", "vip", "web.lab");
      await eventually(HANG_MS, request, ({ stderr }) => /this node's virtual IPs: .*(?:IPVS|ipvs|ip_vs)/.test(stderr));
      await lab.signal(2, "SIGTERM");
      lab.configure(2, { ...config, l4lb: "off" });
      await lab.start(2);
      await eventually(HANG_MS, request, ({ stderr }) => stderr.includes("the setting l4lb is off"));
      await lab.signal(2, "SIGTERM");
      lab.configure(2, config);
      await lab.start(2);
      await isBackedBy(3);
    });

    it("a stopped agent", async () => {
      await lab.signal(1, "SIGKILL");
      expect(await broken("web.lab")).to.include("connection refused");
      await lab.start(1);
      await isBackedBy(3);
    });
  });
});
