import { expect } from "chai";
import { withoutConfigOption } from "../../../bin/global-options.ts";

describe("withoutConfigOption", () => {
  for (const line of ["--config agent node ls", "--config=agent node ls", "node --config a ls", "node ls --config"]) {
    it(`finds the command in "${line}"`, () => {
      expect(withoutConfigOption(line.split(" "))).to.deep.equal(["node", "ls"]);
    });
  }

  it("keeps an option with a longer name", () => {
    expect(withoutConfigOption(["--config-dir", "a"])).to.deep.equal(["--config-dir", "a"]);
  });
});
