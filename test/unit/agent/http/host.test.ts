import { expect } from "chai";
import { checkHost } from "../../../../agent/http/host.ts";
import { HttpError } from "../../../../agent/http/http-error.ts";

describe("Host header validation", () => {
  for (const host of [
    "127.0.0.1",
    "127.0.0.1:62080",
    "[::1]:62080",
    "[fd00::1]",
    "localhost",
    "LocalHost:80",
    "DCOS.example.com",
  ]) {
    it(`accepts ${host}`, () => expect(() => checkHost(host, new Set(["dcos.example.com"]))).not.to.throw());
  }

  for (const host of [
    undefined,
    "",
    "evil.example",
    "evil.example:62080",
    "127.0.0.1.evil.example",
    "localhost.evil.example",
    "localhost:",
    "a.dcos.example.com",
    "127.0.0.1:99999999",
    "user@127.0.0.1",
    "::1",
    "[evil.example]",
    "127.0.0.1, evil.example",
  ]) {
    it(`rejects ${host ?? "a missing header"}`, () => {
      expect(() => checkHost(host, new Set(["dcos.example.com"])))
        .to.throw(HttpError)
        .that.includes({ status: 421, code: "permission" });
    });
  }
});
