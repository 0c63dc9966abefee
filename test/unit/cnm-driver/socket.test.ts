import { existsSync, statSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { openPluginSocket } from "../../../cnm-driver/socket.ts";
import { DockerPlugin } from "../../support/cnm-driver/docker-plugin.ts";

describe("the Docker plugin socket", () => {
  let plugin: DockerPlugin;

  beforeEach(async () => {
    plugin = await DockerPlugin.open();
  });
  afterEach(() => plugin.close());

  const request = (path: string, init: RequestInit = {}) =>
    fetch(`http://plugin/${path}`, { unix: plugin.path, ...init });

  it("is accessible only to its owner", () => {
    expect(statSync(plugin.path).mode & 0o777).to.equal(0o600);
  });

  it("accepts the Host header of every Docker version", async () => {
    for (const Host of ["plugin.moby.localhost", "%2Frun%2Fdocker%2Fplugins%2Fdcos.sock", "api.moby.localhost", ""]) {
      const response = await request("Plugin.Activate", { method: "POST", headers: { Host } });
      expect(response.status, Host).to.equal(200);
    }
  });

  it("explains why it rejects non-protocol requests", async () => {
    for (const [path, init] of [
      ["Plugin.Activate", { method: "GET" }],
      ["", { method: "POST" }],
      ["a/b", { method: "POST" }],
      ["NetworkDriver.Unheard", { method: "POST", body: "{}" }],
    ] as const) {
      const response = await request(path, init);
      expect(response.status, path).to.equal(404);
      expect(await response.json())
        .to.have.property("Err")
        .that.is.a("string");
    }
  });

  it("rejects an oversized body and keeps serving", async () => {
    const response = await request("NetworkDriver.Join", { method: "POST", body: `"${"x".repeat(2 << 20)}"` });
    expect(response.status).to.equal(413);
    expect((await plugin.call("Plugin.Activate")).status).to.equal(200);
  });

  it("completes a call that is in progress when it closes, and keeps no idle connection", async () => {
    const path = `${plugin.directory}/closing.sock`;
    const [arrived, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const socket = openPluginSocket(path, async () => {
      arrived.resolve();
      await released.promise;
      return { status: 200, body: { done: true } };
    });
    const call = fetch("http://plugin/NetworkDriver.Join", { unix: path, method: "POST", body: "{}" });
    await arrived.promise;
    const closed = socket.close();
    expect(existsSync(path)).to.equal(false);
    released.resolve();
    const response = await call;
    expect([await response.json(), response.headers.get("connection")]).to.deep.equal([{ done: true }, "close"]);
    await closed;
  });

  it("replaces a stale socket file but preserves a newer process's socket", async () => {
    const path = `${plugin.directory}/left.sock`;
    writeFileSync(path, "");
    const answer = () => Promise.resolve({ status: 200, body: {} });
    const first = openPluginSocket(path, answer);
    const second = openPluginSocket(path, answer);
    await first.close();
    expect((await fetch("http://plugin/Any", { method: "POST", unix: path })).status).to.equal(200);
    await second.close();
    expect(existsSync(path)).to.equal(false);
  });
});
