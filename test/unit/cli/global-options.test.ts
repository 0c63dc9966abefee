import { expect } from "chai";
import { withoutGlobalOptions } from "../../../cli/global-options.ts";

describe("withoutGlobalOptions", () => {
  for (const line of ["--config agent node ls", "--config=agent node ls", "node --config a ls", "node ls --config"]) {
    it(`finds the command in "${line}"`, () => {
      expect(withoutGlobalOptions(line.split(" "))).to.deep.equal(["node", "ls"]);
    });
  }

  it("keeps an option with a longer name", () => {
    expect(withoutGlobalOptions(["--config-dir", "a"])).to.deep.equal(["--config-dir", "a"]);
  });
});
