import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { Observations } from "../observations.ts";

const SOURCE_REMEDIES: Readonly<Record<string, string>> = {
  docker: "check Docker with `timeout 5 docker version`; if it does not respond, run `systemctl restart docker`",
  file: "check the directory in the task_dir setting; until it is readable, the loaded tasks stay in effect",
  nomad: "check the Nomad client and the nomad_ settings; a corrected token or certificate file needs no restart",
  "mesos-agent":
    "check the Mesos agent and the mesos_agent setting; if you have retired that agent, remove the setting",
};

const FILE_REMEDY =
  "correct the errors that `dcos-net config check` lists; an invalid task keeps its last valid definition, if it had one";
const TASK_REMEDY = "correct the task's definition; other tasks are not affected";

const EFFECT = "DNS records and virtual IPs from this source are not updated until it recovers";
const MESOS_AGENT_EFFECT = "tasks are not updated unless either this Mesos agent or a Mesos master reports them";

export const SOURCE_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "source-failing",
    severity: "degraded",
    *find({ sources = [] }) {
      // A Mesos agent and a master report the same tasks.
      const sourceOf = new Map(
        sources.flatMap(({ name, taskProblems = [] }) => taskProblems.map((each) => [each, name])),
      );
      for (const [cause, name] of sourceOf) {
        const object = `source ${name}`;
        // Task files are part of the node's configuration, so they count toward its health.
        if (name === "file") yield { object, cause, remedy: FILE_REMEDY, scope: name };
        else yield { object, cause, remedy: TASK_REMEDY, area: "application" };
      }
      for (const { name, problem } of sources) {
        if (problem === undefined || sourceOf.has(problem)) continue;
        yield {
          object: `source ${name}`,
          cause: `${problem}; ${name === "mesos-agent" ? MESOS_AGENT_EFFECT : EFFECT}`,
          remedy: SOURCE_REMEDIES[name] ?? "check that the source's service is running, and review its log",
          scope: name,
        };
      }
    },
  },
];
