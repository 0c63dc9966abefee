import { expect } from "chai";
import * as v from "valibot";
import { EtcdClient } from "../../../../lib/clients/etcd.ts";
import { parseEtcdUrl } from "../../../../lib/clients/etcd-url.ts";
import { messageOf } from "../../../../lib/error.ts";
import { freePort } from "../../../support/free-port.ts";
import { REPLY_MS } from "../../../support/wait.ts";

const WRITE = {
  tried: "write",
  path: "kv/txn",
  body: {},
  response: v.object({ succeeded: v.boolean() }),
  timeoutMs: REPLY_MS,
  isRepeatable: false,
};

describe("EtcdClient", () => {
  /** Sends a write to a client whose second member works. Returns the outcome and that member's request count. */
  async function writeAfter(firstPort: number): Promise<[unknown, number]> {
    let requests = 0;
    const fetch = () => Response.json({ succeeded: ++requests > 0 });
    await using second = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch });
    const client = await EtcdClient.open(parseEtcdUrl(`etcd://127.0.0.1:${firstPort},127.0.0.1:${second.port}/test`));
    return [await client.call(WRITE).catch(messageOf), requests];
  }

  it("sends a write to the next member if the first refuses the connection", async () => {
    expect(await writeAfter(await freePort())).to.deep.equal([{ succeeded: true }, 1]);
  });

  it("does not repeat a write that a member may have received", async () => {
    using first = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: (socket) => void socket.end() } });
    const [outcome, requests] = await writeAfter(first.port);
    expect(outcome).to.include(`127.0.0.1:${first.port}`);
    expect(requests).to.equal(0);
  });
});
