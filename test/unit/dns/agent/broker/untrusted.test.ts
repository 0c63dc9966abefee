import { expect } from "chai";
import {
  executeRequest,
  type Grants,
  parseLogEntry,
  selectNameUpdates,
} from "../../../../../dns/agent/broker/untrusted.ts";
import { validateReport } from "../../../../../dns/agent/process/report.ts";
import { openWorkerSocket } from "../../../../../dns/fast/workers.ts";
import { TABLE_NAMES } from "../../../../../dns/process/tables.ts";
import { closeDatagram, readLocalPort } from "../../../../../kernel/sockets/datagram.ts";
import { freePort } from "../../../../support/free-port.ts";

function execute(request: unknown, endpoint = "127.0.0.1:5300") {
  const grants: Grants = {
    listEndpoints: () => [endpoint],
    listen: (_transport, { ip, port }) => openWorkerSocket(ip, port),
    accessSandbox: () => expect.fail("not attached"),
    shutDown: () => expect.fail("unexpected shutdown"),
  };
  return executeRequest(JSON.stringify(request), grants);
}

describe("messages from the DNS process", () => {
  it("obtain a socket for a configured endpoint, or for an address that a wildcard covers", async () => {
    const port = await freePort();
    for (const address of ["127.0.0.1", "0.0.0.0"]) {
      const { descriptor = -1 } = execute(
        { action: "listen", transport: "udp", endpoint: `127.0.0.1:${port}` },
        `${address}:${port}`,
      );
      expect(readLocalPort(descriptor)).to.equal(port);
      closeDatagram(descriptor);
    }
  });

  it("obtain no socket for another endpoint", () => {
    for (const endpoint of ["127.0.0.1:5301", "127.0.0.2:5300", "0.0.0.0:5300", "[::1]:5300", "127.0.0.1:0"])
      expect(execute({ action: "listen", transport: "tcp", endpoint }).error).to.include("not a configured");
  });

  it("cannot name a namespace or another operation", () => {
    expect(execute({ action: "connectRelay", transport: "udp", sandbox: "/run/netns/a" }).error).to.include("sandbox");
    expect(execute({ action: "listen", transport: "raw", endpoint: "127.0.0.1:5300" }).error).to.include("transport");
    for (const request of [null, [], { action: "close", sandbox: 1 }, { action: "constructor", sandbox: 1 }])
      expect(execute(request)).to.deep.equal({ error: "unknown action" });
  });

  it("cannot add settings or containers to the saved tables", () => {
    const batch = [...TABLE_NAMES, "__proto__"].map((table) => ({ table, key: "", entry: {} }));
    expect(selectNameUpdates([...batch, null]).map(({ table }) => table)).to.deep.equal([
      "endpoints",
      "records",
      "zones",
    ]);
    expect(() => selectNameUpdates({})).to.throw("invalid batch");
  });

  it("produce only bounded log entries", () => {
    const fields = { component: "api", port: 53, names: ["a"], message: "x".repeat(9000) };
    expect(parseLogEntry({ level: "warn", event: "e", fields }).fields).to.deep.equal({
      port: 53,
      names: ["a"],
      message: "x".repeat(2000),
    });
    expect(() => parseLogEntry({ level: "constructor", event: "e" })).to.throw("level");
  });

  it("do not reach the agent's status if they are malformed", () => {
    expect(() => validateReport(JSON.parse('{"listening": 7}'))).to.throw("report is invalid: listening");
  });
});
