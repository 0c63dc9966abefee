import { expect } from "chai";
import { choice, list } from "../../../../agent/config/kinds.ts";
import { SCHEMA } from "../../../../cli/features.ts";

describe("a Boolean setting", () => {
  const YES = ["on", "yes", "true", "On", "YES", true];
  const NO = ["off", "no", "false", "OFF", "No", false];

  it("accepts all synonyms and JSON Booleans", () => {
    for (const words of [
      ["on", "off"],
      ["no", "yes"],
      ["by-role", "yes", "no"],
    ] as const) {
      const { accept } = choice(words, words[0], "");
      const [yes, no] = [words.find((word) => /on|yes/.test(word)), words.find((word) => /^(?:off|no)$/.test(word))];
      expect(YES.map(accept)).to.deep.equal(YES.map(() => yes));
      expect(NO.map(accept)).to.deep.equal(NO.map(() => no));
    }
  });

  it("maps yes to the default if several choices enable the feature", () => {
    expect(YES.map(SCHEMA.l4lb.accept)).to.deep.equal(YES.map(() => "auto"));
    expect(SCHEMA.l4lb.accept(false)).to.equal("off");
  });

  it("rejects other values, and adds no synonyms to non-Boolean choices", () => {
    for (const value of ["", "1", 1, null, {}, ["on"], "maybe"])
      expect(SCHEMA.docker.accept(value)).to.equal(undefined);
    expect(SCHEMA.log_level.accept(true)).to.equal(undefined);
    expect(SCHEMA.mesos_scheme.accept("HTTPS")).to.equal("https");
  });
});

describe("a list setting", () => {
  it("accepts a delimited string or an array", () => {
    expect(SCHEMA.join.accept(["10.0.0.1", "10.0.0.2:7000"])).to.equal("10.0.0.1,10.0.0.2:7000");
    expect(SCHEMA.join.accept("10.0.0.1,10.0.0.2")).to.equal("10.0.0.1,10.0.0.2");
    expect(SCHEMA.dns_forward_zones.accept(["a.example=10.0.0.1,10.0.0.2", "b.example=10.0.0.3"])).to.equal(
      "a.example=10.0.0.1,10.0.0.2 b.example=10.0.0.3",
    );
    expect(SCHEMA.join.accept([])).to.equal("");
  });

  it("rejects invalid entries and overlong lists", () => {
    const { accept } = list("", 5, "");
    for (const value of [[1], [""], [["a"]], ["abc", "de"], {}]) expect(accept(value)).to.equal(undefined);
  });
});
