import { expect } from "chai";
import { fetchOnce, formatFetchResult } from "../../../lab/fetch.ts";
import { serve } from "../../../lab/serve.ts";
import { HANG_MS, REPLY_MS } from "../../support/wait.ts";

describe("the lab HTTP server and client", () => {
  const lines: string[] = [];
  let server: ReturnType<typeof serve>;
  const get = (path: string, host = "127.0.0.1") =>
    fetchOnce(new URL(`http://${host}:${server.port}${path}`), REPLY_MS, 0);

  before(() => {
    server = serve({ port: 0, text: "me", out: { line: (text) => void lines.push(text), note: () => {} } });
  });
  after(() => server.stop());

  it("identify the server and the client", async () => {
    expect(lines[0]).to.include(`serving me on port ${server.port}`);
    const { status, text } = await get("/");
    expect(status).to.equal(200);
    expect(text).to.match(/^me\nserver .*\nclient 127\.0\.0\.1\n$/);
  });

  for (const count of [0, 1, 65_536, 1_000_001]) {
    it(`transfer exactly ${count} bytes`, async () => {
      expect(await get(`/bytes/${count}`)).to.include({ status: 200, bytes: count, text: undefined });
    });
  }

  it("return 404 for unknown paths", async () => {
    for (const path of ["/x", "/bytes/-1", "/bytes/99999999999"]) expect((await get(path)).status).to.equal(404);
  });

  it("report a clear error if no server is listening", async () => {
    const { port } = server;
    const closed = serve({ port: 0, text: "gone", out: { line: () => {}, note: () => {} } });
    await closed.stop();
    expect(closed.port).to.not.equal(port);
    let output = "";
    await fetchOnce(new URL(`http://127.0.0.1:${closed.port}/`), REPLY_MS, 0).catch((error: Error) => {
      output = error.message;
    });
    expect(output).to.include(`cannot fetch http://127.0.0.1:${closed.port}/`);
  });

  it("wait for a server that is just starting", async () => {
    const later = serve({ port: 0, text: "later", out: { line: () => {}, note: () => {} } });
    const { port } = later;
    await later.stop();
    const response = fetchOnce(new URL(`http://127.0.0.1:${port}/`), REPLY_MS, HANG_MS);
    await Bun.sleep(120);
    const again = serve({ port, text: "later", out: { line: () => {}, note: () => {} } });
    expect((await response).text).to.include("later");
    await again.stop();
  });

  it("print status, size, time and rate", () => {
    expect(formatFetchResult({ status: 200, bytes: 10_000_000, milliseconds: 123, text: undefined })).to.equal(
      "200  10000000 bytes  0.123 s  81.3 MB/s",
    );
  });
});
