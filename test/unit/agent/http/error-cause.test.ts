import { expect } from "chai";
import { isUnknownPath, UNKNOWN_PATH } from "../../../../agent/http/error-cause.ts";
import { isL4lbUnavailable, L4LB_IS_OFF } from "../../../../l4lb/api/error-cause.ts";
import { NetError } from "../../../../lib/error.ts";

describe("API error causes", () => {
  // Released versions send and expect these exact texts. Do not reword them.
  for (const [sent, matches, code, message] of [
    [UNKNOWN_PATH, isUnknownPath, "not-found", "there is no such path"],
    [L4LB_IS_OFF, isL4lbUnavailable, "unavailable", "the setting l4lb is off"],
  ] as const) {
    it(`keeps "${message}" compatible with released agents and clients`, () => {
      expect(matches(new NetError(code, { tried: "query", reason: message }))).to.equal(true);
      expect(sent).to.equal(message);
      expect(matches(new NetError(code, { tried: "query", reason: "other" }))).to.equal(false);
    });
  }
});
