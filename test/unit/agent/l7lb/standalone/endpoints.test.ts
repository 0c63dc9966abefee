import { expect } from "chai";
import { hideSecrets } from "../../../../../agent/l7lb/standalone/endpoints.ts";

describe("the configuration that /_haproxy_getconfig returns", () => {
  it("contains no password", () => {
    const lines = [
      ["  user root password ", "'$6$salt$hash'"],
      ["  user root groups a insecure-password ", "plain"],
      ["  stats auth ", "admin:plain"],
      ["  http-request set-header Authorization Basic\\ ", "YWRtaW46cGxhaW4="],
    ];
    const config = `  user haproxy\n${lines.map((line) => line.join("")).join("\n")}`;
    expect(hideSecrets(config)).to.equal(`  user haproxy\n${lines.map(([start]) => `${start}<hidden>`).join("\n")}`);
  });
});
