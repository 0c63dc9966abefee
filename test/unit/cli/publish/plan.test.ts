import { expect } from "chai";
import { inspectConfig } from "../../../../agent/config/config.ts";
import { SCHEMA } from "../../../../cli/features.ts";
import { type CertificateOptions, planSettings } from "../../../../cli/publish/plan.ts";

const FIRST = {
  l7: "on",
  l7_acme: "letsencrypt",
  l7_acme_names: "*",
};
const PRIVATE = { ...FIRST, l7_acme: "https://ca.example/dir", l7_acme_authorities: "/ca.pem" };

function plan(file: object, options: CertificateOptions = {}) {
  return planSettings(inspectConfig(SCHEMA, { text: JSON.stringify(file), file: "config.json", env: {} }), options);
}

describe("the settings that `publish` changes", () => {
  it("enable HTTPS for every hostname, once", () => {
    const email = "admin@example.com";
    expect(plan({}, { email })).to.deep.equal({ ...FIRST, l7_acme_email: email });
    expect(plan({ ...FIRST, l7_acme_email: email }, { email })).to.deep.equal({});
  });

  it("keep the operator's port, names and CA", () => {
    const own = { l7_application_port: 9091, l7_acme: "staging", l7_acme_names: "a.example" };
    expect(plan(own)).to.deep.equal({ l7: "on" });
  });

  it("enable ACME on a running load balancer only on request, and keep its ports", () => {
    expect(plan({ l7: "on" })).to.deep.equal({});
    const requested = plan({ l7: "on" }, { acme: "staging" });
    expect(requested).to.deep.equal({ l7_acme: "staging", l7_acme_names: "*" });
  });

  it("disable ACME on request", () => {
    const changes = { l7: "on", l7_acme: "" };
    expect(plan({}, { acme: false })).to.deep.equal(changes);
    expect(plan(FIRST, { acme: false })).to.deep.equal({ l7_acme: "" });
  });

  it("keep ACME disabled after the load balancer was off, until an option enables it", () => {
    const withdrawn = { ...plan({}, { acme: false }), l7: "off" };
    expect(plan(withdrawn)).to.deep.equal({ l7: "on" });
    expect(plan(withdrawn, { email: "admin@example.com" })).to.include({ l7_acme: "letsencrypt" });
  });

  it("drop a private CA file only for a public CA", () => {
    expect(plan(PRIVATE, { acme: "letsencrypt" })).to.deep.equal({ l7_acme: "letsencrypt", l7_acme_authorities: "" });
    expect(plan(PRIVATE, { acme: "https://ca.example/v2" })).to.deep.equal({ l7_acme: "https://ca.example/v2" });
  });
});
