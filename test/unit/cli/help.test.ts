import { expect } from "chai";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES } from "../../../cli/features.ts";
import { FULL_HELP_ARGS } from "../../../cli/help.ts";
import { buildCommandTree } from "../../../cli/tree.ts";

describe("the list of commands", () => {
  const build = () => buildCommandTree(createApp(FEATURES, { line() {}, note() {} }, {}), FULL_HELP_ARGS);

  it("starts with the everyday commands, and has each command once", () => {
    const program = build();
    const help = program.helpInformation();
    expect(help).to.match(/show help\n\nEveryday commands:\n {2}status /);
    const visible = program.createHelp().visibleCommands(program);
    expect(help.match(/(?<=^ {2})[a-z][\w-]*/gm)).to.have.members(visible.map((command) => command.name()));
  });

  it("accepts show and inspect with the name of an object, and rm for a token", () => {
    const { commands } = build();
    const find = (group: string, verb: string) =>
      commands
        .find((each) => each.name() === group)
        ?.commands.find((each) => [each.name(), ...each.aliases()].includes(verb));
    for (const group of ["network", "node", "policy", "pool", "task", "vip"])
      for (const verb of ["show", "inspect"])
        expect(find(group, verb)?.registeredArguments, `${group} ${verb}`).to.have.length(1);
    expect(find("token", "rm")?.name()).to.equal("revoke");
  });

  it("accepts rm, remove and delete for the same command", () => {
    const groups = new Map(build().commands.map((group) => [group.name(), group.commands]));
    for (const group of ["binding", "compose", "network", "node", "policy", "pool"]) {
      const names = groups.get(group)?.map((command) => [command.name(), ...command.aliases()].sort().join());
      expect(names, group).to.include("delete,remove,rm");
    }
  });
});
