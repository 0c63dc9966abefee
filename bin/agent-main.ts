import { addAgent } from "../cli/commands/agent.ts";
import { createProgram, runProcess } from "../cli/program.ts";

/** Runs `dcos-net agent` without loading the other commands, which would stay in memory for the agent's lifetime. */
export function main(): Promise<void> {
  return runProcess((app, args) => {
    const program = createProgram(app, args);
    addAgent(program, app);
    return program;
  });
}
