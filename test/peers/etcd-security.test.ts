import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { messageOf } from "../../lib/error.ts";
import { openEngineStore, put } from "../support/cluster/engine-stores.ts";
import { Ensemble, engineProblem, onLoopback } from "../support/cluster/ensemble.ts";
import { byLevel, restAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { retry } from "../support/wait.ts";

const PASSWORD = "hunter:2@?#";
const ROOT = "--user=root:root";
const never = new AbortController().signal;

describe("a store in etcd with TLS, client certificates and users", () => {
  let directory = "";
  let ensemble: Ensemble;
  const file = (name: string) => join(directory, name);

  async function issue(name: string, subject: string, issuer?: string): Promise<void> {
    const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", file(`${name}.key`)];
    const signing = issuer
      ? ["-CA", file(`${issuer}.pem`), "-CAkey", file(`${issuer}.key`), "-addext", "subjectAltName=IP:127.0.0.1"]
      : [];
    await Bun.$`openssl req -x509 ${key} -subj ${subject} ${signing} -out ${file(`${name}.pem`)}`.quiet();
  }

  function buildUrl({ path = "/net", credentials = `net:${PASSWORD}`, ca = "ca", client = "client" } = {}): string {
    const certificate = client && `&cert=${file(`${client}.pem`)}&key=${file(`${client}.key`)}`;
    return `${ensemble.url(path, credentials)}?ca=${ca === "system" ? ca : file(`${ca}.pem`)}${certificate}`;
  }

  before(async function () {
    const problem = engineProblem("etcd");
    if (problem !== undefined) skipBecause(this, problem);
    directory = mkdtempSync(join(tmpdir(), "dcos-net-etcd-"));
    for (const name of ["ca", "other"]) await issue(name, `/CN=${name}`);
    for (const name of ["server", "client"]) await issue(name, `/O=${name}`, "ca");
    await issue("named", "/CN=net", "ca");
    const tls = { ca: file("ca.pem"), cert: file("server.pem"), key: file("server.key") };
    ensemble = await Ensemble.create("etcd", onLoopback(byLevel(1, 3)), { tls });
    const commands = ["user add root:root", `user add net --new-user-password=${PASSWORD}`, "role add net"];
    commands.push("role grant-permission net --prefix readwrite /net/", "user grant-role net net", "auth enable");
    for (const command of commands) await ensemble.etcdctl(...command.split(" "));
  });
  after(async () => {
    await ensemble?.remove();
    if (directory !== "") rmSync(directory, { recursive: true });
  });

  it("works for a user who has only its path, also after the user's token has become invalid", async () => {
    const term = await openEngineStore(buildUrl(), "a").lead(never);
    await term.commit([put("a", 1)]);
    await ensemble.etcdctl(ROOT, "user", "add", "other:other");
    await term.commit([put("b", 2)]);
    await term.resign();
    const keys = await ensemble.etcdctl(ROOT, "get", "--prefix", "--keys-only", "/");
    expect(keys.match(/.+/g)).to.deep.equal(["/net/epoch", "/net/nodes/a", "/net/nodes/b"]);
  });

  it("names the cause of each refusal, without the password", async () => {
    const cases = [
      [buildUrl({ credentials: "net:hunter3" }), /invalid user ID or password/],
      [buildUrl({ credentials: "" }), /user name is empty/],
      [buildUrl({ path: "/elsewhere" }), /permission denied.*role/],
      [buildUrl({ ca: "other" }), /certificate/],
      [buildUrl({ ca: "system" }), /certificate/],
      [buildUrl({ ca: "missing" }), /missing\.pem.*every master/],
      [buildUrl().replace("client.key", "client.pem"), /key= has no private key/],
      [buildUrl({ client: "" }), /cannot reach etcd.*client certificate/],
      [buildUrl({ client: "named" }), /common name/],
      [ensemble.url("/net", `net:${PASSWORD}`), /ca=FILE/],
    ] as const;
    for (const [url, cause] of cases) {
      const message = await openEngineStore(url, "a")
        .lead(never)
        .then(() => "accepted", messageOf);
      expect(message, url).to.match(cause).and.not.include("hunter");
    }
  });

  restAtFullLevel();

  it("authenticates again after the members restart", async () => {
    const term = await openEngineStore(buildUrl(), "a").lead(never);
    await ensemble.kill(...ensemble.numbers);
    await ensemble.recover();
    await retry(() => ensemble.etcdctl(ROOT, "endpoint", "health"));
    await term.commit([put("c", 3)]);
    await term.resign();
    expect(await ensemble.etcdctl(ROOT, "get", "--keys-only", "/net/nodes/c")).to.include("/net/nodes/c");
  });
});
