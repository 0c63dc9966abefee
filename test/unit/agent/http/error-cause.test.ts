import { expect } from "chai";
import { classifyApiError, ERROR_CAUSES } from "../../../../agent/http/error-cause.ts";
import { NetError } from "../../../../lib/error.ts";

describe("API error causes", () => {
  // Released versions send and expect these exact texts. Do not reword them.
  for (const [cause, code, message] of [
    ["unknown-path", "not-found", "there is no such path"],
    ["l4lb-unavailable", "unavailable", "the setting l4lb is off"],
  ] as const) {
    it(`keeps ${cause} compatible with released agents and clients`, () => {
      expect(classifyApiError(new NetError(code, { tried: "query", said: message }))).to.equal(cause);
      expect(ERROR_CAUSES[cause]).to.equal(message);
      expect(classifyApiError(new NetError(code, { tried: "query", said: "other" }))).to.equal(undefined);
    });
  }
});
