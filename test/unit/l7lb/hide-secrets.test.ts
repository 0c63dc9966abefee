import { expect } from "chai";
import { hideSecrets } from "../../../l7lb/hide-secrets.ts";

describe("a printed HAProxy configuration", () => {
  it("hides credentials and keeps all other lines", () => {
    const secret = [
      "user ann password",
      "user ann insecure-password",
      "user root groups a insecure-password",
      "stats auth",
      "stats  auth",
      "dynamic-cookie-key",
      "http-request set-header Authorization",
    ];
    const render = (value: string) =>
      `backend password\n${secret.map((line) => `  ${line} ${value}\n`).join("")}  mode http\n`;
    expect(hideSecrets(render("'two words'"))).to.equal(render("(hidden)"));
  });

  it("hides credentials in unindented lines and in any header", () => {
    const config = (value: string) =>
      `stats auth ${value}\n  http-request set-header X-Key Bearer\\ ${value} if a\n  user haproxy`;
    expect(hideSecrets(config("YWRtaW46cGxhaW4="))).to.equal(config("(hidden)"));
  });
});
