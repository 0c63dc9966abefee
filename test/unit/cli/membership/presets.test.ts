import { expect } from "chai";
import { SCHEMA } from "../../../../cli/features.ts";
import {
  formatJoinDefaults,
  parseJoinDefaults,
  readOfferedDefaults,
} from "../../../../cli/membership/join-defaults.ts";
import { deriveMesosUrls, preferZooKeeper } from "../../../../cli/membership/mesos.ts";
import { PRESETS } from "../../../../cli/membership/presets.ts";
import type { JoinResponse } from "../../../../cluster/join/protocol.ts";
import { parseIp } from "../../../../lib/address.ts";
import type { HttpSend } from "../../../../lib/clients/http.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("join_defaults", () => {
  function receive(settings: JoinResponse["settings"]) {
    const warnings: string[] = [];
    const applied = readOfferedDefaults({ settings } as JoinResponse, (warning) => warnings.push(warning));
    return { applied, warnings };
  }

  for (const name of ["mesos", "nomad"] as const) {
    const { everyNode } = PRESETS[name];
    it(`carries all settings of the preset ${name}`, () => {
      const join_defaults = formatJoinDefaults(everyNode);
      expect(SCHEMA.join_defaults.accept(join_defaults)).to.equal(join_defaults);
      expect(parseJoinDefaults(join_defaults, expect.fail)).to.deep.equal({ ...everyNode, join_defaults });
    });
  }

  it("omits the entries that are defaults now, without a warning", () => {
    const { applied, warnings } = receive({ join_defaults: "lan_access=closed,docker=on,shortcut=on" });
    expect([applied, warnings]).to.deep.equal([{ docker: "on", join_defaults: "docker=on" }, []]);
  });

  it("can be absent from a response", () => {
    expect(receive({ vxlan_port: 64_000 })).to.deep.equal({ applied: {}, warnings: [] });
  });

  for (const entry of [
    "l7_haproxy=/tmp/program",
    "dns_resolv_conf=/etc/passwd",
    "mesos_agent=http://192.0.2.1:5051",
    "mesos_agent=http://{address}:1@192.0.2.1",
    "nomad_address=http://192.0.2.1:4646",
    "docker=maybe",
    "constructor=on",
    "a_later_setting=on",
  ]) {
    it(`skips and reports ${entry}, but passes it on`, () => {
      const join_defaults = `docker_tasks=on,${entry}`;
      const { applied, warnings } = receive({ join_defaults });
      expect(applied).to.deep.equal({ docker_tasks: "on", join_defaults });
      expect(warnings.join()).to.contain(entry);
    });
  }

  it("is skipped as a whole if it is malformed or too long", () => {
    for (const join_defaults of [7, "docker", "docker=\u001b[2J", Array(33).fill("docker=on").join()]) {
      const { applied, warnings } = receive({ join_defaults });
      expect([applied, warnings.length]).to.deep.equal([{}, 1]);
    }
  });
});

describe("nomad_address", () => {
  it("is an HTTP or HTTPS URL without credentials or a path", () => {
    const valid = ["", "http://127.0.0.1:4646", "https://[::1]:4646/"];
    const invalid = ["127.0.0.1:4646", "http://me:pw@localhost", "http://localhost/v1", "http://localhost:port", 4646];
    expect([...valid, ...invalid].flatMap((value) => SCHEMA.nomad_address.accept(value) ?? [])).to.deep.equal(valid);
  });
});

describe("a host's Mesos URLs", () => {
  const { master, everyNode } = PRESETS.mesos;
  const listen = (address: string, port: number) => ({ ip: parseIp(address), port });
  const OWN = "http://10.0.0.5:5051";

  for (const [host, masters, listeners, expected, noteCount] of [
    ["an agent on all addresses", "", [listen("0.0.0.0", 5051)], OWN, 0],
    ["an agent on another address", "", [listen("10.9.0.5", 5051)], "http://10.9.0.5:5051", 0],
    ["an agent that has not started", "zk://10.0.0.50:2181/mesos", [], OWN, 1],
    ["a master and an agent", "", [listen("10.0.0.5", 5050), listen("::", 5051)], OWN, 0],
    ["only a master", "", [listen("10.0.0.5", 5050)], "", 1],
    ["a master that has not started", "zk://me:pw@10.0.0.5:2181,10.0.0.6:2181/mesos", [], "", 1],
  ] as const) {
    it(`suit a host with ${host}`, () => {
      const notes: string[] = [];
      const derived = deriveMesosUrls(everyNode, masters, { address: "10.0.0.5", listeners }, (note) =>
        notes.push(note),
      );
      expect([derived.mesos_agent, notes.length]).to.deep.equal([expected, noteCount]);
    });
  }

  it("assume that the first host is the master, and say so", () => {
    const notes: string[] = [];
    const host = { address: "fd00::5", listeners: [] };
    expect(deriveMesosUrls({ ...master, ...everyNode }, "", host, (note) => notes.push(note))).to.include({
      mesos_master: "http://[fd00::5]:5050",
      mesos_agent: "",
    });
    expect(notes[0]).to.contain("no Mesos master listens at http://[fd00::5]:5050");
  });
});

describe("the masters of a Mesos master that joins", () => {
  const ZOOKEEPER = "zk://10.0.0.1:2181,10.0.0.2:2181/mesos";
  const OWN = "http://10.0.0.5:5050";
  const host = { address: "10.0.0.5", listeners: [] };
  const CASES = [
    ["come from its ZooKeeper", 200, { zk: ZOOKEEPER }, ZOOKEEPER],
    ["are itself without ZooKeeper", 200, {}, OWN],
    ["are itself if the URL has a password", 200, { zk: "zk://me:pw@10.0.0.1:2181/mesos" }, OWN],
    ["are itself if the URL is in a file", 200, { zk: "/etc/mesos/zk" }, OWN],
    ["are itself if it requires credentials", 401, { zk: ZOOKEEPER }, OWN],
  ] as const;

  for (const [title, status, flags, expected] of CASES) {
    it(title, async () => {
      const urls: string[] = [];
      async function* body(): AsyncGenerator<Uint8Array> {
        yield Buffer.from(JSON.stringify({ flags }));
      }
      const http: HttpSend = async ({ url }) => {
        urls.push(url);
        return { status, header: () => undefined, body: body() };
      };
      const located = await preferZooKeeper(PRESETS.mesos.master, host, { http, clock: fakeClock() });
      expect(deriveMesosUrls(located, "", host, () => {}).mesos_master).to.equal(expected);
      expect(urls).to.deep.equal([`${OWN}/flags`]);
    });
  }
});
