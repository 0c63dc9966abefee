import { mkdirSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer as createHttp2Server, type ServerHttp2Stream } from "node:http2";
import type { PeerCertificate } from "node:tls";
import { expect } from "chai";
import { freePort } from "../support/free-port.ts";
import { type Issued, TestAuthority } from "../support/l7lb/certificates.ts";
import { eachHaproxy, L7Balancer } from "../support/l7lb/l7-balancer.ts";
import { requestHttp2, shownCertificate } from "../support/l7lb/l7-clients.ts";
import { HASHES } from "../support/services/model.ts";
import { REPLY_SECONDS, retry, until } from "../support/wait.ts";

for (const program of eachHaproxy()) suite(program);

function suite(program: string): void {
  describe(`layer 7 certificates (${versionOf(program)})`, () => {
    let balancer: L7Balancer;
    let authority: TestAuthority;

    before(async () => {
      authority = new TestAuthority();
      balancer = new L7Balancer();
      writeFileSync(`${balancer.directory}/root.crt`, authority.root);
      writeFileSync(`${balancer.directory}/authorities.crt`, authority.intermediate + authority.root);
      await balancer.start({ l7_haproxy: program, l7_client_authorities: `${balancer.directory}/authorities.crt` });
    });

    after(async () => {
      await balancer.stop();
      authority.remove();
    });

    /** Writes the certificate, chain and key to one file. */
    function put(file: string, { certificate, key }: Issued): void {
      writeFileSync(`${balancer.certificates}/${file}`, certificate + authority.intermediate + key);
    }

    /** Waits until HAProxy serves this certificate for the given server name. */
    async function shows(name: string, { certificate }: Pick<Issued, "certificate">): Promise<void> {
      const wanted = Buffer.from(certificate.replace(/-----.*-----|\s/g, ""), "base64");
      let seen: PeerCertificate | string = "";
      await until(
        async () => {
          seen = await shownCertificate(balancer.https, name);
          return typeof seen !== "string" && wanted.equals(seen.raw);
        },
        () => `${name} has ${typeof seen === "string" ? seen : seen.subjectaltname}\n${balancer.log.join("")}`,
      );
    }

    async function curl(name: string, ...words: string[]): Promise<string> {
      const url = `https://${name}:${balancer.https}/cart`;
      const resolved = [
        "--resolve",
        `${name}:${balancer.https}:127.0.0.1`,
        "--cacert",
        `${balancer.directory}/root.crt`,
      ];
      const child = Bun.spawn(["curl", "-sS", "--max-time", String(REPLY_SECONDS), ...resolved, ...words, url], {
        stderr: "pipe",
      });
      const [answer, error] = await Promise.all([child.stdout.text(), child.stderr.text()]);
      return answer + error;
    }

    async function problemOf(file: string, problem: RegExp): Promise<void> {
      const isNamed = (line: string): boolean => line.includes(`"file":"${file}"`) && problem.test(line);
      await until(
        () => balancer.log.some(isNamed),
        () => balancer.log.join(""),
      );
    }

    it("load without a reload, including the first one, for exact names and wildcards", async () => {
      const [shop, apps] = [authority.issue(["shop.example"]), authority.issue(["*.apps.example", "apps.example"])];
      put("shop.pem", shop);
      await shows("shop.example", shop);
      put("z-apps.pem", apps);
      await shows("a.apps.example", apps);
      await shows("apps.example", apps);
      await shows("elsewhere.example", shop);
      const renewed = authority.issue(["shop.example", "new.example"], { days: 100 });
      put("shop.pem", renewed);
      await shows("new.example", renewed);
      await shows("shop.example", renewed);
      expect(balancer.logged(/reloaded/), balancer.log.join("")).to.equal(false);
    });

    it("are found in certbot, lego, dehydrated, acme.sh and hand-made layouts", async () => {
      const directory = balancer.certificates;
      const files = (name: string, all: Readonly<Record<string, string>>): void => {
        mkdirSync(`${directory}/${name}`, { recursive: true });
        for (const [file, text] of Object.entries(all)) writeFileSync(`${directory}/${name}/${file}`, text);
      };
      const { intermediate } = authority;
      const issued = ["certbot", "lego", "dehydrated", "acme-sh", "people"].map((by) =>
        authority.issue([`${by}.example`]),
      );
      const [certbot, lego, dehydrated, acmeSh, people] = issued as [Issued, Issued, Issued, Issued, Issued];
      mkdirSync(`${balancer.directory}/archive`);
      mkdirSync(`${directory}/certbot.example`);
      const parts = { cert: certbot.certificate, chain: intermediate, fullchain: certbot.certificate + intermediate };
      for (const [name, text] of Object.entries({ ...parts, privkey: certbot.key })) {
        writeFileSync(`${balancer.directory}/archive/${name}1.pem`, text);
        symlinkSync(`../../archive/${name}1.pem`, `${directory}/certbot.example/${name}.pem`);
      }
      files("", { "lego.example.crt": lego.certificate + intermediate, "lego.example.key": lego.key });
      files("", { "lego.example.issuer.crt": intermediate, "lego.example.json": "{}" });
      const former = authority.issue(["dehydrated.example"], { days: 1 });
      files("dehydrated.example", {
        "fullchain-1.pem": former.certificate + intermediate,
        "privkey-1.pem": former.key,
      });
      files("dehydrated.example", {
        "fullchain-2.pem": dehydrated.certificate + intermediate,
        "privkey-2.pem": dehydrated.key,
      });
      files("acme-sh.example_ecc", { "acme-sh.example.cer": acmeSh.certificate, "ca.cer": intermediate });
      files("acme-sh.example_ecc", { "acme-sh.example.key": acmeSh.key });
      // The key comes first and the chain is omitted, because the other files contain it.
      files("", { "people.pem": people.key + people.certificate });
      for (const [index, by] of ["certbot", "lego", "dehydrated", "acme-sh", "people"].entries()) {
        await shows(`${by}.example`, issued[index] as Issued);
        expect(await curl(`${by}.example`, "-o", "/dev/null", "-w", "%{ssl_verify_result}"), by).to.equal("0");
      }
    });

    it("are reported if invalid, without affecting other certificates", async () => {
      const good = authority.issue(["steady.example"]);
      put("steady.pem", good);
      await shows("steady.example", good);
      const [one, other] = [authority.issue(["one.example"]), authority.issue(["other.example"])];
      put("wrong.pem", { certificate: one.certificate, key: other.key });
      put("weak.pem", authority.issue(["weak.example"], { algorithm: "rsa:1024" }));
      put("nameless.pem", authority.issue([], { commonName: "" }));
      put("short.pem", authority.issue(["short.example"], { days: 1 }));
      symlinkSync("nowhere.pem", `${balancer.certificates}/link.pem`);
      writeFileSync(`${balancer.certificates}/note.pem`, "the certificate comes on Monday\n");
      await problemOf("wrong.pem", /private key in the file does not match the certificate/);
      await problemOf("weak.pem", /HAProxy rejected/);
      await problemOf("nameless.pem", /no hostname/);
      await problemOf("link.pem", /ENOENT/);
      await problemOf("note.pem", /no PEM certificate/);
      const authorities = `${balancer.directory}/authorities.crt`;
      const before = readFileSync(authorities, "utf8");
      writeFileSync(authorities, "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
      await problemOf("client authorities", /HAProxy rejected/);
      writeFileSync(authorities, before);
      writeFileSync(`${balancer.certificates}/steady.pem`, good.certificate.slice(0, 300));
      await problemOf("steady.pem", /no PEM certificate/);
      await shows("steady.example", good);
      await balancer.leave();
      await balancer.start({ l7_haproxy: program, l7_client_authorities: `${balancer.directory}/authorities.crt` });
      await shows("steady.example", good);
      const last = authority.issue(["last.example"]);
      put("last.pem", last);
      await shows("last.example", last);
      rmSync(`${balancer.certificates}/steady.pem`);
      await until(
        async () => {
          const seen = await shownCertificate(balancer.https, "steady.example");
          return typeof seen !== "string" && !seen.subjectaltname?.includes("steady");
        },
        () => balancer.log.join(""),
      );
    });

    it("serve HTTP/2, gRPC, WebSockets and mutual TLS during renewal", async () => {
      const names = ["web.example", "grpc.example", "admin.example"];
      put("web.pem", authority.issue(names));
      await balancer.serve("web", { HAPROXY_0_VHOST: "web.example", HAPROXY_0_USE_HSTS: "true" }, (_, answer) => {
        answer.end("hello");
      });
      const admin = { HAPROXY_0_VHOST: "admin.example", HAPROXY_0_CLIENT_CERTIFICATE: "true" };
      await balancer.serve("admin", admin, (request, answer) => void answer.end(request.headers["x-ssl-client-dn"]));
      const grpc = createHttp2Server();
      grpc.on("stream", (stream: ServerHttp2Stream) => {
        stream.respond({ ":status": 200 }, { waitForTrailers: true });
        stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
        stream.pipe(stream);
      });
      await balancer.serveWith("grpc", { HAPROXY_0_VHOST: "grpc.example", HAPROXY_0_HTTP2: "true" }, grpc);
      const sockets = Bun.serve({
        port: 0,
        hostname: "127.0.0.1",
        fetch: (request, server) => (server.upgrade(request) ? undefined : new Response("no", { status: 400 })),
        websocket: { message: (socket, text) => void socket.send(text) },
      });
      const currentAssignment = {
        listen: (_port: number, _host: string, ready: () => void) => ready(),
        close: () => sockets.stop(true),
      };
      await balancer.serveWith(
        "chat",
        { HAPROXY_0_VHOST: "web.example", HAPROXY_0_PATH: "/chat" },
        { ...currentAssignment, address: () => ({ port: sockets.port }) },
      );
      await until(
        async () => (await curl("web.example")) === "hello",
        () => balancer.log.join(""),
      );
      expect(await curl("web.example", "--http2", "-o", "/dev/null", "-w", "%{http_version}")).to.equal("2");
      expect(await curl("web.example", "-D", "-")).to.match(/strict-transport-security: max-age=\d+/i);

      const at = `127.0.0.1:${balancer.https}`;
      const tls = { rejectUnauthorized: false, servername: "grpc.example" };
      const call = await requestHttp2(`https://${at}`, "/shop.Cart/Add", "shoe", tls);
      expect([call.status, call.text, call.trailers["grpc-status"]]).to.deep.equal([200, "shoe", "0"]);

      const alice = authority.issue([], { commonName: "alice" });
      const own = [`${balancer.directory}/alice.crt`, `${balancer.directory}/alice.key`] as const;
      writeFileSync(own[0], alice.certificate);
      writeFileSync(own[1], alice.key);
      expect(await curl("admin.example")).to.include("403 Forbidden");
      expect(await curl("admin.example", "--cert", own[0], "--key", own[1])).to.equal("/CN=alice");

      const chat = new WebSocket(`wss://${at}/chat`, {
        headers: { Host: "web.example" },
        tls: { rejectUnauthorized: false },
      } as never);
      const received: string[] = [];
      chat.onmessage = ({ data }) => void received.push(String(data));
      await until(
        () => chat.readyState === WebSocket.OPEN,
        () => "no WebSocket",
      );
      const renewed = authority.issue(names, { days: 100 });
      put("web.pem", renewed);
      await shows("web.example", renewed);
      chat.send("still here");
      await until(
        () => received.includes("still here"),
        () => `WebSocket ${chat.readyState}`,
      );
      chat.close();
    });

    it("may exceed the size limit of an HAProxy runtime command", async () => {
      const names = (count: number): string[] => [
        `n${count}.example`,
        ...Array.from({ length: count }, (_, index) => `${"a".repeat(60)}.${index}.n${count}.example`),
      ];
      const reloads = (): number => balancer.log.filter((line) => /balancer reloaded/.test(line)).length;
      const before = reloads();
      // HAProxy limits a command to 16 KiB. The first certificate fits without its key; the second does not.
      const [long, longest] = [authority.issue(names(120)), authority.issue(names(200))];
      put("long.pem", long);
      await shows("n120.example", long);
      expect(reloads()).to.equal(before);
      put("longest.pem", longest);
      await shows("n200.example", longest);
      await until(
        () => reloads() === before + 1,
        () => balancer.log.join(""),
      );
    });

    it("move the clients of a service outside Mesos to HTTPS, and keep passwords off plain HTTP", async () => {
      const auth = { HAPROXY_0_AUTH: `site:user:${HASHES.one}` };
      const servicePort = await freePort();
      const serve = (name: string, labels: Record<string, string>, id = `docker.S0.${name}`) =>
        balancer.serve(name, labels, (_, response) => response.end(), { framework: { id, name: "docker" } });
      await serve("open", { HAPROXY_0_VHOST: "open.plain.test,*.sub.plain.test" });
      await serve("locked", { HAPROXY_0_VHOST: "locked.plain.test", HAPROXY_0_PORT: String(servicePort), ...auth });
      await serve("allowed", { HAPROXY_0_VHOST: "allowed.plain.test", HAPROXY_0_REDIRECT_TO_HTTPS: "false", ...auth });
      await serve("mesos", { HAPROXY_0_VHOST: "mesos.plain.test", ...auth }, "F1");
      const ask = async (name: string, { method = "GET", path = "/a?b", port = balancer.http } = {}) => {
        const headers = { host: name.includes(":") ? name.slice(0, -1) : `${name}:${port}` };
        const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, headers, redirect: "manual" });
        const text = await response.text();
        return `${response.status} ${response.headers.get("location") ?? (response.status === 403 ? text : "")}`.trim();
      };
      const expectAnswer = (name: string, answer: RegExp, options = {}) =>
        retry(async () => expect(await ask(name, options), name).to.match(answer));
      await expectAnswer("open.plain.test", /^200$/);
      await expectAnswer("locked.plain.test", /^403 .*install a certificate/);
      await expectAnswer("locked.plain.test", /^403 .*SSL_CERT/, { port: servicePort });
      await expectAnswer("mesos.plain.test", /^401$/);
      await retry(() => expect(balancer.pools[0]?.balancer()?.isApplied).to.equal(true));
      const reloads = balancer.pools[0]?.balancer()?.metrics.reloads;
      const issued = authority.issue(["*.plain.test", "one.sub.plain.test"]);
      put("plain.pem", issued);
      await shows("open.plain.test", issued);
      for (const name of ["open.plain.test", "locked.plain.test", "one.sub.plain.test"])
        await expectAnswer(name, new RegExp(`^301 https://${name}:${balancer.https}/a\\?b$`));
      expect(await ask("open.plain.test", { method: "POST" })).to.match(/^308 /);
      expect(await ask("open.plain.test:"), "through a forwarded port").to.equal("301 https://open.plain.test/a?b");
      expect(await ask("two.sub.plain.test"), "deeper than the wildcard").to.equal("200");
      expect(await ask("open.plain.test", { path: "/.well-known/acme-challenge/own" })).to.equal("200");
      for (const name of ["allowed.plain.test", "mesos.plain.test"]) expect(await ask(name), name).to.equal("401");
      expect(await curl("locked.plain.test", "-o", "/dev/null", "-w", "%{http_code}")).to.equal("401");
      expect(balancer.pools[0]?.balancer()?.metrics.reloads).to.equal(reloads);
    });

    it("keep their private keys out of logs, in files that only root can read", () => {
      expect(balancer.log.join("")).not.to.include("PRIVATE KEY");
      const store = `${balancer.directory}/state/l7/certificates`;
      const open = readdirSync(store).filter((file) => (statSync(`${store}/${file}`).mode & 0o077) !== 0);
      expect([open, statSync(store).mode & 0o777]).to.deep.equal([[], 0o700]);
    });
  });
}

function versionOf(program: string): string {
  return /^HAProxy version \S+/.exec(Bun.spawnSync([program, "-v"]).stdout.toString())?.[0] ?? program;
}
