import { expect } from "chai";
import { extractL7Labels } from "../../inventory/l7-labels.ts";
import { eachHaproxy, L7Balancer } from "../support/l7lb/l7-balancer.ts";
import type { L7Result } from "../support/l7lb/l7-case.ts";
import { listMismatches, listProblems } from "../support/l7lb/l7-questions.ts";
import { HAPROXY, runL7Cases } from "../support/l7lb/l7-run-cases.ts";
import { ACME_TEMPLATES, LABEL_TEMPLATES, OPERATOR_TEMPLATES } from "../support/l7lb/l7-template-cases.ts";
import { describePeer } from "../support/machine/needs.ts";
import { until } from "../support/wait.ts";

const MARK = "  http-response set-header X-Backend {backend} if {{ status 200 }}\r\n";
const HEADS = {
  good: `\nbackend {backend}\n\tmode {mode}\n${MARK}`,
  section: `${MARK}listen other\n  bind :1\n`,
  unknown: `${MARK}  timeout server {constructor}`,
  refused: "  timeout server never",
  guarded: "  timeout server never\n  http-request deny if {{ path /admin }}",
};

describePeer("layer 7: templates, through a real HAProxy", HAPROXY, () => {
  let labels: L7Result;
  let operator: L7Result;
  let acme: L7Result;

  before(async () => {
    const [first, second, third] = await runL7Cases([LABEL_TEMPLATES, OPERATOR_TEMPLATES, ACME_TEMPLATES]);
    if (first === undefined || second === undefined || third === undefined) throw new Error("no result");
    [labels, operator, acme] = [first, second, third];
  });

  it("for ACME challenges apply to all hostnames in the standalone load balancer", () => {
    expect([listMismatches(ACME_TEMPLATES, acme), listProblems(acme)]).to.deep.equal([[], []]);
  });

  it("in labels replace the default lines and stay within their application", () => {
    expect(listMismatches(LABEL_TEMPLATES, labels)).to.deep.equal([]);
  });

  it("in labels are reported if they cannot be applied completely", () => {
    expect(listProblems(labels)).to.deep.equal([
      "/greedy HAPROXY_0_HTTP_FRONTEND_ACL",
      "/untranslatable HAPROXY_0_BACKEND_HTTP_OPTIONS",
    ]);
  });

  it("of the operator apply although template labels are disabled", () => {
    expect(listMismatches(OPERATOR_TEMPLATES, operator)).to.deep.equal([]);
    expect(listProblems(operator)).to.deep.equal([
      "global templates HAPROXY_HEAD",
      "global templates HAPROXY_HTTPS_FRONTEND_HEAD",
      "global templates HAPROXY_HTTP_FRONTEND_APPID_HEAD",
    ]);
  });
});

for (const program of eachHaproxy()) {
  describePeer(`layer 7: template labels and error pages (${program})`, { programs: ["haproxy"] }, () => {
    const balancer = new L7Balancer();
    const request = (app: string) =>
      fetch(`http://127.0.0.1:${balancer.http}/`, { headers: { host: `${app}.example` }, keepalive: false });
    const markOf = async (app: string) => (await request(app)).headers.get("x-backend");
    const problems = () => JSON.stringify([...(balancer.pools[0]?.problems() ?? [])]);

    before(async () => {
      await Bun.write(`${balancer.directory}/error-pages/503.html`, "<p>Back soon: 100% sure…");
      await Bun.write(`${balancer.directory}/error-pages/502.html`, "x".repeat(20_000));
      await Bun.write(`${balancer.directory}/error-pages/504.html`, "x".repeat(14_000));
      await Bun.write(`${balancer.directory}/error-pages/500.html`, "");
      for (const [app, head] of Object.entries(HEADS)) {
        const l7 = extractL7Labels(Object.entries({ HAPROXY_0_VHOST: `${app}.example`, HAPROXY_0_BACKEND_HEAD: head }));
        await balancer.serve(app, l7?.values ?? {}, (_, response) => void response.end(app));
      }
      await balancer.start({ l7_haproxy: program });
    });
    after(() => balancer.stop());

    it("serves a custom error page and reports an oversized one", async () => {
      const answer = await request("nobody");
      expect([answer.status, await answer.text()]).to.deep.equal([503, "<p>Back soon: 100% sure…"]);
      expect(balancer.logged(/error page not used.*502\.html/)).to.equal(true);
    });

    it("names the setting that enables templates, and confines an invalid template to its application", async () => {
      expect(await markOf("good")).to.equal(null);
      expect(problems()).to.include("l7_templates");
      await balancer.leave();
      await balancer.start({ l7_haproxy: program, l7_templates: "on" });
      await until(
        async () => (await markOf("good")) === "good.0" && (await request("guarded")).status === 503,
        problems,
      );
      for (const app of ["section", "unknown", "refused"]) {
        expect([await (await request(app)).text(), await markOf(app)]).to.deep.equal([app, null]);
      }
      expect(problems())
        .to.include("listen")
        .and.include("{constructor}")
        .and.include("HAProxy rejected the backend:")
        .and.include("so the default lines are used");
    });
  });
}
