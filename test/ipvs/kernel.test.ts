import { openLinux } from "../../kernel/linux.ts";
import { type Fixture, openFixture } from "../kernel/fixture.ts";
import { ipvsCases } from "../kernel/suite-ipvs.ts";

describe("IPVS on the real kernel", () => {
  let fixture: Fixture | undefined;

  beforeEach(() => {
    const machine = openLinux();
    fixture = openFixture(machine, "/run/netns", () => undefined);
  });
  afterEach(() => fixture?.close());

  ipvsCases(() => {
    if (fixture === undefined) throw new Error("no namespace outside a test");
    return fixture;
  });
});
