import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { callMesos, createMesosClient, readBody } from "../../../../../inventory/adapters/mesos/http.ts";
import type { TlsOptions } from "../../../../../lib/clients/http.ts";
import { systemClock } from "../../../../../lib/clock.ts";
import { FakeMaster } from "../../../../fake-mesos/master.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";
import { REPLY_MS } from "../../../../support/wait.ts";

const forever = new AbortController().signal;

describe("networkHttp with TLS", () => {
  let directory = "";
  let master: FakeMaster;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-tls-"));
    const subject = ["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1"];
    const files = ["-keyout", join(directory, "key.pem"), "-out", join(directory, "cert.pem")];
    const openssl = Bun.spawnSync(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", ...files, ...subject]);
    if (!openssl.success) throw new Error(openssl.stderr.toString());
    const read = (name: string): string => readFileSync(join(directory, name), "utf8");
    master = new FakeMaster({ tls: { cert: read("cert.pem"), key: read("key.pem") }, authorization: "Bearer t" });
  });
  after(async () => {
    await master.stop();
    rmSync(directory, { recursive: true });
  });

  const health = async (tls: TlsOptions, token = "Bearer t"): Promise<number | string> => {
    const caller = { http: createMesosClient(tls), clock: systemClock, authorization: () => token };
    const call = { url: `${master.url}/api/v1`, type: "GET_HEALTH", timeoutMs: REPLY_MS, signal: forever };
    return callMesos(caller, call).then(
      ({ status }) => status,
      (error) => String(error),
    );
  };

  it("rejects an unknown CA unless it is configured or verification is disabled", async () => {
    expect(await health({ caFile: join(directory, "cert.pem") })).to.equal(200);
    expect(await health({ verify: false })).to.equal(200);
    expect(await health({})).to.match(/certificate/i);
  });

  it("matches a certificate by reverse lookup if a CA file is set", async () => {
    const [cert, key] = ["named.pem", "named-key.pem"].map((name) => join(directory, name));
    const subject = ["-subj", "/CN=master.example", "-addext", "subjectAltName=DNS:master.example"];
    const files = ["-keyout", key ?? "", "-out", cert ?? ""];
    Bun.spawnSync(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", ...files, ...subject]);
    const tls = { cert: readFileSync(cert ?? "", "utf8"), key: readFileSync(key ?? "", "utf8") };
    const named = new FakeMaster({ tls });
    const attempt = (names: readonly string[]): Promise<number | string> => {
      const http = createMesosClient({ caFile: cert ?? "", namesOf: async () => names });
      const call = { url: `${named.url}/api/v1`, type: "GET_HEALTH", timeoutMs: REPLY_MS, signal: forever };
      return callMesos({ http, clock: systemClock }, call).then(({ status }) => status, String);
    };
    try {
      expect(await attempt(["other.example", "master.example"])).to.equal(200);
      expect(await attempt(["other.example"])).to.include("set mesos_master to URLs");
    } finally {
      await named.stop();
    }
  });

  it("presents a client certificate on request", async () => {
    const file = (name: string): string => join(directory, name);
    const [cert, key] = ["cert.pem", "key.pem"].map((name) => readFileSync(file(name), "utf8"));
    const tls = { cert, key, ca: cert, requestCert: true, rejectUnauthorized: true };
    const server = Bun.serve({ hostname: "127.0.0.1", port: 0, tls, fetch: () => new Response("{}") });
    const attempt = (own: TlsOptions): Promise<number | string> => {
      const http = createMesosClient({ caFile: file("cert.pem"), ...own });
      const call = { url: server.url.origin, type: "GET_HEALTH", timeoutMs: REPLY_MS, signal: forever };
      return callMesos({ http, clock: systemClock }, call).then(({ status }) => status, String);
    };
    try {
      expect(await attempt({ certFile: file("cert.pem"), keyFile: file("key.pem") })).to.equal(200);
      expect(await attempt({})).to.be.a("string");
    } finally {
      await server.stop(true);
    }
  });

  it("reports an unreadable CA file and uses it once available", async () => {
    const caFile = join(directory, "late.pem");
    expect(await health({ caFile }))
      .to.include(caFile)
      .and.include("create the file");
    copyFileSync(join(directory, "cert.pem"), caFile);
    expect(await health({ caFile })).to.equal(200);
  });

  it("sends the Authorization header that it is given", async () => {
    expect(await health({ verify: false }, "Bearer wrong")).to.equal(401);
  });
});

describe("callMesos", () => {
  it("times out without a response", async () => {
    const timeoutMs = 5_000;
    const clock = fakeClock();
    const http = ({ signal }: { signal: AbortSignal }) =>
      new Promise<never>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    const call = { url: "http://m/api/v1", type: "GET_STATE", timeoutMs, signal: forever };
    const output = callMesos({ http, clock }, call).catch((error) => String(error));
    await clock.advance(timeoutMs);
    expect(await output).to.include("POST http://m/api/v1: no answer within 5000 ms");
  });
});

describe("readBody", () => {
  it("stops reading at its limit", async () => {
    let given = 0;
    async function* endless(): AsyncGenerator<Uint8Array> {
      for (;;) {
        given += 1;
        yield new Uint8Array(100);
      }
    }
    const answer = { status: 200, header: () => undefined, body: endless() };
    const output = await readBody(answer, "http://m", 250).catch((error) => String(error));
    expect(output).to.include("more than 250 bytes");
    expect(given).to.equal(3);
  });
});
