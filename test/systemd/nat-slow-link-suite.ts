import { expect } from "chai";
import { readStatus } from "../hosts/agent.ts";
import { REPLY_SECONDS } from "../support/wait.ts";
import { AGENT_UNIT } from "./cluster.ts";
import {
  expectConnected,
  expectNoFindings,
  formatGet,
  initEncrypted,
  startServer,
  useNatLab,
  type WireguardKind,
} from "./nat-lab.ts";

const MINUTES = Number(process.env["NAT_MINUTES"] ?? 30);
/** Longer than the router's timeout, so that only the agents keep the mappings open. */
const PAUSE_MS = 45_000;

export function describeSlowLink(kind: WireguardKind): void {
  const lab = useNatLab(kind);

  it(`completes large transfers without a flap or a finding for ${MINUTES} minutes`, async () => {
    const router = await lab().addRouter({ number: 2, kind: "masquerade", isSlow: true });
    const [server, home] = await lab().addPair(kind, router);
    await home.must(await initEncrypted(server));
    await Promise.all([startServer(server, "front"), startServer(home, "back")]);
    await expectConnected([server, "front"], [home, "back"]);
    await expectNoFindings(server, home);
    const since = `@${Math.floor(Date.now() / 1000)}`;
    const ends = [
      [server, "front", home, "back"],
      [home, "back", server, "front"],
    ] as const;
    for (const end = performance.now() + MINUTES * 60_000; performance.now() < end; await Bun.sleep(PAUSE_MS)) {
      for (const [host, client, peer, name] of ends) {
        const received = await host.must(`${formatGet(client, `${name}/large`, REPLY_SECONDS)} | md5sum`);
        expect(received).to.equal(await peer.must(`docker exec ${name} cat /tmp/large | md5sum`));
        const { healthy, agent } = await readStatus(host);
        expect([healthy, agent?.findings]).to.deep.equal([true, []]);
      }
    }
    for (const host of [server, home]) {
      const journal = await host.must(`journalctl --unit ${AGENT_UNIT} --since ${since} --output cat`);
      expect(journal.split("\n").filter((line) => /"unreachable"|"level":"(?:warn|error)"/.test(line))).to.deep.equal(
        [],
      );
    }
  });
}
