import { expect } from "chai";
import * as packet from "dns-packet";
import {
  MAX_ADDRESS_WAIT_MS,
  MAX_NAME_WAIT_MS,
  MAX_WAITS_PER_CLIENT,
  RecordWaits,
} from "../../../../dns/record-waits.ts";
import { reverseName } from "../../../../dns/reverse.ts";
import {
  ContainerAnswers,
  type ContainerAnswersOptions,
  MAX_CLIENT_WAIT_MS,
  MAX_LOADING_WAIT_MS,
} from "../../../../dns/sandbox/answer.ts";
import { RUNTIME_PROBE_MS } from "../../../../dns/sandbox/blocked-upstream.ts";
import { parsePrefix } from "../../../../lib/address.ts";
import { decoded, queryBytes } from "../../../support/dns/messages.ts";
import { CLUSTER_NAME, containerFact, nameSources, summarize } from "../../../support/dns/sandbox-names.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const APP = containerFact("n1", "app", "back", "10.1.1.2");
const OTHERS = [
  containerFact("n2", "shop_db", "back", "10.1.2.2"),
  containerFact("n2", "web", "back", "10.1.2.3", "fd01::3"),
  containerFact("n3", "web", "back", "10.1.3.3"),
  containerFact("n2", "secret", "other", "10.2.2.2"),
];
const NXDOMAIN = 3;

/** `runtime` holds the addresses that Docker's resolver returns. It denies all other names. */
function setUp(changes: Partial<ContainerAnswersOptions> = {}, runtime: Readonly<Record<string, string>> = {}) {
  const clock = fakeClock();
  const relayed: string[] = [];
  const answers = new ContainerAnswers({
    ...nameSources([APP, ...OTHERS]),
    client: () => ({ networks: ["back"], addresses: ["10.1.1.2"] }),
    async relay(message) {
      const { id, questions = [] } = decoded(message);
      const name = questions[0]?.name ?? "";
      const data = runtime[name];
      relayed.push(name);
      const content = data === undefined ? { flags: NXDOMAIN } : { answers: [{ type: "A" as const, name, data }] };
      return packet.encode({ type: "response", id, questions, ...content });
    },
    listOtherSubnets: () => [],
    listAwaitedServers: () => [],
    clock,
    ...changes,
  });
  const ask = async (name: string, type = "A", id = 0) =>
    summarize(await answers.answer(queryBytes(name, type, id), "udp"));
  return { answers, ask, relayed, clock };
}

describe("answers inside a container", () => {
  it("cover short names, reverse names and the cluster's zones without relaying", async () => {
    const { ask, relayed } = setUp();
    expect(await ask("Shop_DB")).to.equal("NOERROR 10.1.2.2");
    expect(await ask("shop_db.back")).to.equal("NOERROR 10.1.2.2");
    expect(await ask("shop_db", "AAAA")).to.equal("NOERROR");
    expect(await ask("shop_db", "MX")).to.equal("NOERROR");
    expect(await ask("web", "AAAA")).to.equal("NOERROR fd01::3");
    expect(await ask(reverseName("10.1.2.2"), "PTR")).to.equal("NOERROR shop_db.back");
    expect(await ask(reverseName("fd01::3"), "PTR")).to.equal("NOERROR web.n2.back");
    expect(await ask(CLUSTER_NAME)).to.equal("NOERROR 11.0.0.1");
    expect(await ask(`no.${CLUSTER_NAME}`)).to.equal("NXDOMAIN");
    expect(relayed).to.deep.equal([]);
  });

  it("rotate the replicas", async () => {
    const { ask } = setUp();
    expect(await ask("web", "A", 0)).to.equal("NOERROR 10.1.2.3 10.1.3.3");
    expect(await ask("web", "A", 1)).to.equal("NOERROR 10.1.3.3 10.1.2.3");
  });

  it("leave all other names to the runtime, as well as a short name with a search domain", async () => {
    const { ask, relayed } = setUp({}, { web: "192.0.2.1", "web.lan.test": "192.0.2.1", zk: "172.18.0.2" });
    expect(await ask("web")).to.equal("NOERROR 10.1.2.3 10.1.3.3");
    expect(await ask("web.lan.test")).to.equal("NOERROR 192.0.2.1");
    expect(await ask("zk")).to.equal("NOERROR 172.18.0.2");
    expect(await ask("secret")).to.equal("NXDOMAIN");
    await ask(reverseName("9.0.1.130"), "PTR");
    expect(relayed).to.deep.equal(["web.lan.test", "zk", "secret", "130.1.0.9.in-addr.arpa"]);
  });

  it("are SERVFAIL if the runtime's resolver fails, and absent for a message that is no query", async () => {
    const { ask, answers } = setUp({ relay: async () => undefined });
    expect(await ask("example.com")).to.equal("SERVFAIL");
    expect(answers.answer(Uint8Array.of(1, 2, 3), "udp")).to.equal(undefined);
  });

  it("prefer a container on another driver's network to a remote container, but not a host on the LAN", async () => {
    const listOtherSubnets = () => [parsePrefix("172.18.0.3/16")];
    const { ask, relayed } = setUp({ listOtherSubnets }, { shop_db: "172.18.0.2", web: "192.0.2.1" });
    expect(await ask("web")).to.equal("NOERROR 10.1.2.3 10.1.3.3");
    expect(await ask("web", "AAAA")).to.equal("NOERROR fd01::3");
    expect(relayed).to.deep.equal(["web"]);
    expect(await ask("shop_db")).to.equal("NOERROR 172.18.0.2");
  });

  it("do not wait long for that check", async () => {
    const listOtherSubnets = () => [parsePrefix("172.18.0.3/16")];
    const { ask, clock } = setUp({ listOtherSubnets, relay: () => new Promise(() => {}) });
    const reply = ask("shop_db");
    await clock.advance(RUNTIME_PROBE_MS);
    expect(await reply).to.equal("NOERROR 10.1.2.2");
  });

  it("wait only once for the container's own fact", async () => {
    const { ask, clock } = setUp(nameSources(OTHERS));
    let reply: string | undefined;
    void ask("shop_db").then((text) => {
      reply = text;
    });
    await clock.advance(MAX_CLIENT_WAIT_MS / 2);
    expect(reply).to.equal(undefined);
    await clock.advance(MAX_CLIENT_WAIT_MS);
    expect(reply).to.equal("NOERROR 10.1.2.2");
    expect(await ask("shop_db")).to.equal("NOERROR 10.1.2.2");
  });

  it("wait for an unknown name while the agent loads its records", async () => {
    let { shortNames: current } = nameSources([APP]);
    const shortNames: ContainerAnswersOptions["shortNames"] = {
      knows: (client) => current.knows(client),
      lookup: (client, name) => current.lookup(client, name),
      reverse: (client, address) => current.reverse(client, address),
    };
    const { ask, clock } = setUp({ shortNames, isLoading: () => true }, { nas: "192.0.2.1" });
    expect(await ask("nas")).to.equal("NOERROR 192.0.2.1");
    const replies = Promise.all([ask("shop_db"), ask("missing")]);
    await clock.advance(MAX_LOADING_WAIT_MS / 2);
    current = nameSources([APP, ...OTHERS]).shortNames;
    await clock.advance(MAX_LOADING_WAIT_MS);
    expect(await replies).to.deep.equal(["NOERROR 10.1.2.2", "NXDOMAIN"]);
  });
});

describe("lookups of a container that has just started on another node", () => {
  const NEW = containerFact("n2", "new", "back", "10.1.2.9");
  const LAYOUT = { ranges: [{ overlay: "back", subnet: "10.1.0.0/16" }], gateways: ["10.1.1.1"], hasPeers: true };

  /** Only the returned clock ends a wait, so a lookup that completes without it has not waited. */
  function setUpWaits(runtime: Readonly<Record<string, string>> = {}) {
    const [sources, clock] = [nameSources([APP]), fakeClock()];
    const settings = () => ({ layout: LAYOUT, searchDomains: ["lan.test"] });
    const waits = new RecordWaits({
      shortNames: sources.shortNames,
      settings,
      hasRecord: () => false,
      isLive: () => true,
      clock,
    });
    const { ask } = setUp({ ...sources, waits }, runtime);
    const askFor = async (ms: number, name: string, type = "A") => {
      const reply = ask(name, type);
      await clock.advance(ms);
      await new Promise(setImmediate);
      return Promise.race([reply, "waiting"]);
    };
    return { ask, askFor, clock, shortNames: sources.shortNames };
  }

  it("wait for its record", async () => {
    const { ask, clock, shortNames } = setUpWaits();
    const replies = Promise.all([ask("new"), ask("new.back"), ask("new.n2.back"), ask(reverseName("10.1.2.9"), "PTR")]);
    await clock.advance(MAX_NAME_WAIT_MS / 2);
    shortNames.set("new", NEW);
    await clock.advance(100);
    expect(await replies).to.deep.equal([...Array(3).fill("NOERROR 10.1.2.9"), "NOERROR new.back"]);
  });

  it("end with NXDOMAIN for a name and SERVFAIL for an address, and do not wait again for a retry", async () => {
    const { ask, askFor } = setUpWaits();
    expect(await askFor(MAX_NAME_WAIT_MS + 50, "new")).to.equal("NXDOMAIN");
    expect(await askFor(MAX_ADDRESS_WAIT_MS + 50, reverseName("10.1.2.9"), "PTR")).to.equal("SERVFAIL");
    expect(await ask(reverseName("10.1.2.9"), "PTR")).to.equal("SERVFAIL");
  });

  it("do not delay external names, search domains, gateways or other networks", async () => {
    const { ask, askFor } = setUpWaits({ "nas.lan.test": "192.0.2.1", "example.back": "192.0.2.2" });
    for (const name of ["example.com", "new.lan.test"]) expect(await ask(name)).to.equal("NXDOMAIN");
    for (const address of ["10.1.1.1", "10.2.2.2"]) expect(await ask(reverseName(address), "PTR")).to.equal("NXDOMAIN");
    expect(await ask("example.back")).to.equal("NOERROR 192.0.2.2");
    expect(await askFor(20, "nas")).to.equal("NXDOMAIN");
  });

  it("delay only the first search through a container's own search list", async () => {
    const { ask, askFor } = setUpWaits({ "a.corp.test": "192.0.2.1", "b.corp.test": "192.0.2.2" });
    expect(await askFor(MAX_NAME_WAIT_MS + 50, "a")).to.equal("NXDOMAIN");
    expect(await ask("a.corp.test")).to.equal("NOERROR 192.0.2.1");
    expect(await askFor(20, "b")).to.equal("NXDOMAIN");
  });

  it("are limited in number for each client", async () => {
    const { askFor } = setUpWaits();
    for (let index = 0; index < MAX_WAITS_PER_CLIENT; index++) expect(await askFor(1, `c${index}`)).to.equal("waiting");
    expect(await askFor(1, reverseName("10.1.2.9"), "PTR")).to.equal("SERVFAIL");
  });
});
