import * as v from "valibot";

/** The label that makes a container a gate. Its value is a {@link GateRequest} in JSON. */
export const GATE_LABEL = "dcos-net.gate";

export const CONDITIONS = ["service_started", "service_healthy", "service_completed_successfully"] as const;

const service = v.pipe(v.string(), v.regex(/^[\w.-]{1,255}$/));
const GATE_REQUEST = v.object({
  dependent: service,
  dependency: service,
  condition: v.picklist(CONDITIONS),
  isRequired: v.boolean(),
});

/** One `depends_on` entry whose dependency runs on another host. */
export type GateRequest = v.InferOutput<typeof GATE_REQUEST>;

/** Returns undefined if the label is invalid. */
export function parseGateLabel(label: string): GateRequest | undefined {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), GATE_REQUEST), label);
  return result.success ? result.output : undefined;
}

/** Returns the directory in which the agent answers gates. They mount it read-only. */
export function answerDirectory(runDir: string): string {
  return `${runDir}/compose-gates`;
}
