import { dnsReconcilerSuite } from "../support/dns/dns-reconciler-suite.ts";
import { needsRoot } from "../support/needs-root.ts";
import { openRealFixture } from "./fixture.ts";

describe("DNS reconciler on the real kernel", () => {
  before(needsRoot);
  dnsReconcilerSuite(openRealFixture);
});
