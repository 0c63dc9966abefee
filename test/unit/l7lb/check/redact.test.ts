import { expect } from "chai";
import { redactCredentials } from "../../../../l7lb/check/redact.ts";

describe("redactCredentials", () => {
  for (const [text, expected] of [
    ["unknown keyword '$6$rounds=5$salt$a/b.c'", "unknown keyword '(hidden)'"],
    ["user bob insecure-password hunter2 is invalid", "user bob insecure-password (hidden) is invalid"],
    ["stats auth admin:hunter2", "stats auth (hidden)"],
    ["set-header Authorization Basic\\ Ym9iOng=", "set-header Authorization Basic\\ (hidden)"],
    ["GET http://bob:a@b@marathon/v2", "GET http://(hidden)@marathon/v2"],
    ["the password hash is missing; use realm:user:hash", "the password hash is missing; use realm:user:hash"],
  ] as const) {
    it(`prints ${expected}`, () => {
      expect(redactCredentials(text)).to.equal(expected);
    });
  }
});
