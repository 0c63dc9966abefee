import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Config } from "../../../../../agent/config/config.ts";
import { OwnSubnets } from "../../../../../cluster/networks/own-subnets.ts";
import { createMesosAgentSource, createMesosMasterSource } from "../../../../../inventory/adapters/mesos/create.ts";
import { linuxFiles } from "../../../../../kernel/system/file.ts";
import { systemClock } from "../../../../../lib/clock.ts";
import { FakeAgent } from "../../../../fake-mesos/agent.ts";
import { Collector } from "../../../../fake-mesos/collector.ts";
import { FakeMaster } from "../../../../fake-mesos/master.ts";
import { readConfig } from "../../../../support/agent/settings.ts";
import { netErrorOf } from "../../../../support/cni/ipam-scratch.ts";
import { until } from "../../../../support/wait.ts";

function configOf(settings: Readonly<Record<string, string>>): Config {
  return readConfig({ text: JSON.stringify(settings), file: "config.json", env: {} }).config;
}

function optionsOf(settings: Readonly<Record<string, string>>) {
  const agent = { id: "node-1", addresses: ["10.0.0.9"] };
  const times = { clock: systemClock, random: () => 0.5 };
  return {
    config: configOf(settings),
    agent,
    overlays: new OwnSubnets(),
    bootId: "boot",
    files: linuxFiles,
    ...times,
    hasMasterStream: () => true,
  };
}

describe("Mesos task sources", () => {
  it("are enabled only if configured", () => {
    expect([createMesosAgentSource(optionsOf({})), createMesosMasterSource(optionsOf({}))]).to.deep.equal([
      undefined,
      undefined,
    ]);
  });

  it("report the local Mesos agent's tasks and claim authority for them", async () => {
    const mesos = new FakeAgent({ id: "A", hostname: "10.0.0.9" });
    const source = createMesosAgentSource(optionsOf({ mesos_agent: mesos.url }));
    const sink = new Collector();
    try {
      expect(source?.authority?.()).to.deep.equal({ agents: [] });
      source?.start(sink);
      await until(() => sink.replaced === 1, "the first set");
      expect(source?.authority?.()).to.deep.equal({ agents: ["A"] });
    } finally {
      await source?.stop();
      await mesos.stop();
    }
  });

  it("follow redirects to the leading master, send the token and claim authority", async () => {
    const directory = mkdtempSync(join(tmpdir(), "dcos-net-mesos-"));
    writeFileSync(join(directory, "token"), "token=abc\n");
    const master = new FakeMaster({ authorization: "token=abc" });
    const settings = { mesos_master: `${master.url}, ${master.url}`, mesos_token_file: join(directory, "token") };
    const source = createMesosMasterSource(optionsOf(settings));
    const sink = new Collector();
    try {
      const before = Date.now();
      source?.start(sink);
      await until(() => sink.replaced === 1, "the first set");
      expect(source?.authority?.().masterSince).to.be.within(before, Date.now());
    } finally {
      await source?.stop();
      await master.stop();
      rmSync(directory, { recursive: true });
    }
  });

  it("reject an invalid URL and name the setting", () => {
    const refusal = netErrorOf(() => createMesosAgentSource(optionsOf({ mesos_agent: "10.0.0.5:5051" })));
    expect(refusal.message).to.include("mesos_agent").and.to.include("http://10.0.0.5:5051");
    expect(netErrorOf(() => createMesosMasterSource(optionsOf({ mesos_master: "ftp://a" }))).message).to.include(
      "ftp://a",
    );
  });
});
