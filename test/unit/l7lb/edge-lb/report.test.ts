import { expect } from "chai";
import { hideSecrets } from "../../../../l7lb/edge-lb/report.ts";

describe("a printed HAProxy configuration", () => {
  it("hides credentials and keeps all other lines", () => {
    const secret = [
      "user ann password",
      "user ann insecure-password",
      "stats auth",
      "dynamic-cookie-key",
      "http-request set-header Authorization",
    ];
    const render = (value: string) =>
      `backend password\n${secret.map((line) => `  ${line} ${value}\n`).join("")}  mode http\n`;
    expect(hideSecrets(render("'two words'"))).to.equal(render("(hidden)"));
  });
});
