import type { Row } from "../row.ts";

/** How each kind of source is brought back. */
const SOURCE_REMEDIES: Readonly<Record<string, string>> = {
  docker: "see whether the engine answers: `timeout 5 docker version`; if it doesn't: `systemctl restart docker`",
  file: "correct the file; what it said before holds on until then",
};

export const SOURCE_ROWS: readonly Row[] = [
  {
    kind: "source-failing",
    severity: "degraded",
    *find({ sources = [] }) {
      for (const { name, problem } of sources) {
        if (problem === undefined) continue;
        yield {
          object: `source ${name}`,
          cause: `${problem}; until it answers, names and virtual IPs of its tasks stay as they were`,
          remedy: SOURCE_REMEDIES[name] ?? "see whether that program runs, and what it logs",
          scope: name,
        };
      }
    },
  },
];
