import { expect } from "chai";
import { describeLab } from "../support/lab/lab.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry } from "../support/wait.ts";

const NOBODY = "setpriv --reuid 65534 --regid 65534 --clear-groups";
const API = "127.0.0.1:62080";
const SECRET = "s3cr3t";

function buildPool(frontend: object = {}, backend: object = {}) {
  const services = [{ endpoint: { type: "ADDRESS", address: "127.0.0.1", port: 8080 } }];
  return JSON.stringify({
    name: "web",
    haproxy: {
      frontends: [{ bindPort: 8000, protocol: "HTTP", linkBackend: { defaultBackend: "main" }, ...frontend }],
      backends: [{ name: "main", protocol: "HTTP", services, ...backend }],
    },
  });
}

describeLab("a user with read-only access to the API", () => {
  let hosts: BareHosts;
  let host: BareHost;
  const readStatus = (user: string, path: string) =>
    host.must(`${user} curl -s -o /dev/null -w '%{http_code}' ${API}${path}`);
  const readEvent = (user: string) =>
    host.must(`grep -m 1 ^data: <(exec ${user} curl -sN '${API}/v1/events?watch=/v1/pools' 2>&1); kill $!`);

  before(async () => {
    hosts = await bareHosts();
    host = hosts.a;
    await host.must(`mkdir /etc/dcos-net; echo '{ "l7": "on" }' >/etc/dcos-net/config.json; dcos-net init`);
  });
  after(() => hosts?.stop());

  it("reads the backup and the configuration while no pool has raw configuration", async () => {
    await host.must("dcos-net pool create -", { stdin: buildPool() });
    for (const path of ["/v1/backup", "/v1/pools/web/config"])
      await retry(async () => expect(await readStatus(NOBODY, path)).to.equal("200"));
  });

  it("finds raw configuration in no route, stream or file", async () => {
    const backend = {
      miscStrs: [`http-request set-header X-Api-Key ${SECRET}-key`, `http-request set-header X-Tenant ${SECRET}`],
      miscstrs: [`http-request set-header X-Misspelled ${SECRET}`],
      customCheck: { httpchk: true, httpchkMiscStr: `GET /health?key=${SECRET}` },
    };
    const stdin = buildPool({ miscStrs: [`http-request deny unless { hdr(X-Pass) ${SECRET} }`] }, backend);
    await host.must("dcos-net pool update -", { stdin });
    await retry(async () =>
      expect(await host.must("dcos-net pool lb-config web"))
        .to.include("X-Api-Key (hidden)")
        .and.include("X-Tenant"),
    );
    const { routes } = JSON.parse(await host.must(`curl -s ${API}/`)) as { routes: string[] };
    const paths = routes.flatMap((route) => /^GET (?!\/v1\/events)(.*)/.exec(route)?.[1] ?? []);
    const urls = [...paths, "/v1/l7/trace?url=localhost:8000"].map((path) => API + path.replace("{name}", "web"));
    const responses = await host.must(`${NOBODY} curl -sg --rate 40/s ${urls.join(" ")}`);
    expect(responses).to.include('"miscStrs":["(hidden)","(hidden)"]').and.not.include(SECRET);
    expect(await readEvent("")).to.include(SECRET);
    expect(await readEvent(NOBODY))
      .to.include("(hidden)")
      .and.not.include(SECRET);
    const search = await host.type(`${NOBODY} grep -rls ${SECRET} /{run,var/lib,var/log}/dcos-net`);
    expect(search.stdout).to.equal("");
  });

  it("gets an error instead of an incomplete backup, while root reads everything", async () => {
    await retry(async () => expect(await readStatus(NOBODY, "/v1/backup")).to.equal("403"));
    for (const path of ["/v1/pools", "/v1/backup", "/v1/facts", "/v2/pools", "/config", "/pools/web"]) {
      expect(await host.must(`curl -s ${API}${path}`), path).to.include(SECRET);
      expect(await host.must(`curl -s -H 'Via: proxy' ${API}${path}`), path).not.to.include(SECRET);
    }
  });

  it("cannot read a backup that root has redirected to a file", async () => {
    const { stderr } = await host.type("umask 022; dcos-net backup - >/tmp/backup.json");
    expect(stderr).to.include("these pools can contain credentials: web");
    expect(await host.must(`stat -c %a /tmp/backup.json; grep -c ${SECRET} /tmp/backup.json`)).to.match(/^600\n[1-9]/);
  });

  it("exports a definition that cannot replace the complete one", async () => {
    const stdin = await host.must(`${NOBODY} curl -sf --retry 5 ${API}/v2/pools/web`);
    expect(await host.refused("dcos-net pool update -", { stdin })).to.include("exported with read-only access");
  });

  it("uses up only their own limits", async () => {
    const streams = `for n in {1..64}; do curl -sNf --retry 9 ${API}/v1/events >/dev/null & done; echo started; wait`;
    await host.machine.start([...NOBODY.split(" "), "bash", "-c", streams]);
    const open = (user: string) => host.must(`${user} curl -sI ${API}/v1/events`);
    // The rate limit would return a shorter delay.
    await retry(async () => expect(await open(NOBODY)).to.include("Retry-After: 5"));
    expect(await open("")).to.include("200 OK");
  });
});
