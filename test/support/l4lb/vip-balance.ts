import { expect } from "chai";
import type { Scheduler } from "../../../l4lb/service.ts";
import type { VipFixture } from "./vip-behaviour.ts";
import { ADDRESS } from "./vip-network.ts";
import { service } from "./vip-services.ts";

const [FIRST, SECOND, THIRD] = ADDRESS[4].far;
const VIP = { address: "11.0.0.1", port: 80 } as const;
const NAME = "tcp 11.0.0.1:80";

/** Declares the backend selection tests. */
export function balanceCases(current: () => VipFixture): void {
  for (const scheduler of ["wlc", "rr"] as const) {
    it(`distributes connections by weight (${scheduler})`, async () => {
      const { peers, want } = current();
      want(
        service(
          NAME,
          [
            [FIRST, 1],
            [SECOND, 2],
            [THIRD, 3],
          ],
          { scheduler },
        ),
      );
      const responses = await peers.client.probe(VIP, 600);
      expectShares(responses, { [FIRST]: 1 / 6, [SECOND]: 2 / 6, [THIRD]: 3 / 6 });
    });
  }

  it("preserves the ratio of large and uneven weights", async () => {
    const { peers, want } = current();
    // Use a separate port, because connection counts would otherwise include earlier tests.
    want(
      service("tcp 11.0.0.1:8190", [
        [FIRST, 65_535],
        [SECOND, 13_107],
        [THIRD, 1],
      ]),
    );
    const responses = await peers.node.probe({ ...VIP, port: 8190 }, 900);
    const few = responses[THIRD] ?? 0;
    expect(few).to.be.lessThan(30);
    expectShares(
      { [FIRST]: responses[FIRST] ?? 0, [SECOND]: responses[SECOND] ?? 0 },
      { [FIRST]: 5 / 6, [SECOND]: 1 / 6 },
    );
  });

  it("applies a weight change to new connections", async () => {
    const { peers, want } = current();
    const options = { scheduler: "rr" } as const;
    want(
      service(
        NAME,
        [
          [FIRST, 1],
          [SECOND, 1],
        ],
        options,
      ),
    );
    expectShares(await peers.client.probe(VIP, 200), { [FIRST]: 1 / 2, [SECOND]: 1 / 2 });
    want(
      service(
        NAME,
        [
          [FIRST, 1],
          [SECOND, 9],
        ],
        options,
      ),
    );
    expectShares(await peers.client.probe(VIP, 200), { [FIRST]: 1 / 10, [SECOND]: 9 / 10 });
  });

  for (const scheduler of ["sh", "mh"] as const) {
    it(`keeps a client on one backend until that backend is removed (${scheduler})`, () =>
      keepsBackend(current(), { scheduler }));
  }

  for (const scheduler of ["wlc", "rr"] as const) {
    it(`with affinity, keeps a client on one backend until it is removed or drains (${scheduler})`, () =>
      keepsBackend(current(), { scheduler, affinity: 300 }));
  }

  it("supports affinity for UDP and IPv6", async () => {
    const { peers, want } = current();
    const { far } = ADDRESS[6];
    want(service("udp [fd11::1]:53", far, { affinity: 300 }));
    const where = { address: "fd11::1", port: 53 };
    const answers = new Set<string>();
    for (let times = 0; times < 20; times++) answers.add((await peers.client.probeUdp(where)).split(" ")[0] ?? "");
    expect([...answers]).to.have.length(1);
    expect(far).to.include([...answers][0]);
  });

  it("tracks affinity separately for each service", async () => {
    const { peers, want } = current();
    const names = Array.from({ length: 12 }, (_, index) => `tcp 11.0.0.1:${2000 + index}`);
    want(...names.map((name) => service(name, [FIRST, SECOND, THIRD], { affinity: 300 })));
    const chosen = new Set<string>();
    for (let port = 2000; port < 2012; port++) {
      const responses = await peers.client.probe({ address: "11.0.0.1", port }, 4);
      expect(Object.values(responses), `port ${port}`).to.deep.equal([4]);
      chosen.add(Object.keys(responses)[0] ?? "");
    }
    // The chance that all twelve pick the same one of three backends is 1 in 177,147.
    expect(chosen.size).to.be.greaterThan(1);
  });
}

async function keepsBackend(
  { peers, want }: VipFixture,
  options: { readonly scheduler: Scheduler; readonly affinity?: number },
): Promise<void> {
  const all = [FIRST, SECOND, THIRD];
  want(service(NAME, all, options));
  const own = await onlyServer(peers.client.probe(VIP, 30));
  expect(all).to.include(own);
  const others = all.filter((each) => each !== own);
  want(service(NAME, [...others, [own, 0]], options));
  const second = await onlyServer(peers.client.probe(VIP, 30));
  expect(others).to.include(second);
  const last = others.filter((each) => each !== second);
  want(service(NAME, last, options));
  expect(await onlyServer(peers.client.probe(VIP, 10))).to.equal(last[0]);
}

async function onlyServer(responses: Promise<Record<string, number>>): Promise<string> {
  const servers = Object.keys(await responses);
  expect(servers, "one backend answers all").to.have.length(1);
  return servers[0] ?? "";
}

/** Asserts that each backend's share of the replies is within five standard deviations of the expected share. */
function expectShares(responses: Readonly<Record<string, number>>, shares: Readonly<Record<string, number>>): void {
  expect(Object.keys(responses).sort()).to.deep.equal(Object.keys(shares).sort());
  const total = Object.values(responses).reduce((sum, count) => sum + count, 0);
  for (const [server, share] of Object.entries(shares)) {
    const deviation = Math.sqrt(total * share * (1 - share));
    expect(responses[server], `${server} of ${total}`).to.be.closeTo(total * share, 5 * deviation);
  }
}
