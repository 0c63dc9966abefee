import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import { PATH_RULES } from "../../../../diagnosis/rules/paths.ts";
import { confirmPath } from "../../../../services/reachability/confirm.ts";
import type { PathObservation } from "../../../../services/reachability/observation.ts";

const GOOD: PathObservation = { node: "n2", name: "n2", sent: 40, lost: 0 };
const SPORADIC: PathObservation = { ...GOOD, lost: 2, isLossSporadic: true };
const LOSSY = { ...GOOD, lost: 12 };
const SILENT = { ...GOOD, lost: 40, silentMs: 9000 };
const NARROW = { ...GOOD, full: { bytes: 1450, passes: false } };
const LIMITED = { ...GOOD, full: { ...NARROW.full, pathMtu: 1000 } };

describe("the confirmation of ping results over TCP", () => {
  for (const [title, pings, tcp, expected] of [
    ["loss that TCP does not have", LOSSY, GOOD, []],
    ["loss before the first TCP result", LOSSY, undefined, []],
    ["loss that TCP has too", LOSSY, LOSSY, ["failing tunnel-lossy"]],
    ["sporadic loss of both kinds", SPORADIC, SPORADIC, []],
    [
      "sporadic TCP loss on a narrow path",
      { ...GOOD, full: { bytes: 1440, passes: false, pathMtu: 1412 } },
      SPORADIC,
      [],
    ],
    ["lasting ping loss that new TCP probes have too", LOSSY, SPORADIC, ["degraded tunnel-lossy"]],
    ["TCP loss behind a ping filter", SILENT, LOSSY, ["failing tunnel-lossy"]],
    ["loss without any TCP reply", LOSSY, SILENT, ["degraded tunnel-lossy"]],
    ["a ping filter", SILENT, GOOD, []],
    ["an outage", SILENT, SILENT, ["failing tunnel-silent"]],
    ["a filter for large pings", NARROW, GOOD, []],
    ["an unknown low MTU", NARROW, NARROW, ["failing tunnel-narrow"]],
    ["a low MTU without any TCP reply", LIMITED, SILENT, ["notice mtu-unconfirmed"]],
  ] as const) {
    it(`reports ${expected[0] ?? "nothing"} for ${title}`, () => {
      const findings = diagnose({ paths: [confirmPath(pings, tcp)] }, () => 0, PATH_RULES);
      expect(findings.map(({ severity, kind }) => `${severity} ${kind}`)).to.deep.equal(expected);
    });
  }
});
