import { expect } from "chai";
import { tryConnect } from "../../../l7lb/connect-errors.ts";

describe("the probe of a server", () => {
  it("connects from the address that HAProxy uses", async () => {
    const client = Promise.withResolvers<string>();
    using server = Bun.listen({
      hostname: "127.0.0.1",
      port: 0,
      socket: { open: ({ remoteAddress }) => client.resolve(remoteAddress), data() {} },
    });
    expect(await tryConnect({ ip: "127.0.0.1", port: server.port, source: "127.0.0.9" })).to.equal(undefined);
    expect(await client.promise).to.equal("127.0.0.9");
  });
});
