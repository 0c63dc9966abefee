import { expect } from "chai";
import { addClosedPorts } from "../../../../cli/publish/firewall.ts";

const RULE = { family: "ip", table: "filter", chain: "INPUT", handle: 2, text: "drop", program: "iptables" } as const;

/** Returns the states of the hostnames, followed by the severity of each closed port. */
function assess(urls: readonly string[], ports: readonly number[]): string[] {
  const { hostnames, problems } = addClosedPorts(
    { hostnames: urls.map((url) => ({ hostname: "a.test", url, state: "serving" })), problems: [] },
    ports.map((port) => ({ rule: RULE, link: "eth0", port })),
    { l7_http_port: 80, l7_https_port: 443 },
  );
  return [...hostnames.map(({ state }) => state), ...problems.map(({ isNote }) => (isNote ? "note" : "error"))];
}

describe("a port that the firewall closes during publish", () => {
  it("fails the hostnames whose URL uses it", () => {
    expect(assess(["https://a.test/", "http://b.test/"], [443])).to.deep.equal(["failed", "serving", "error"]);
  });

  it("is a note if no URL uses it, unless all ports are closed", () => {
    expect(assess(["https://a.test/"], [80])).to.deep.equal(["serving", "note"]);
    expect(assess([], [80, 443])).to.deep.equal(["error", "error"]);
  });
});
