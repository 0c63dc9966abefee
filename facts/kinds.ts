// The table of fact kinds. Each file exports its types and exactly one value, a KindDefinition. The name of that value
// becomes the field that holds the kind's facts in snapshots and deltas.

export * from "./kinds/assignment.ts";
export * from "./kinds/certificate.ts";
export * from "./kinds/claim.ts";
export * from "./kinds/node.ts";
export * from "./kinds/status.ts";
export * from "./kinds/vip.ts";
export * from "./kinds/workload.ts";
