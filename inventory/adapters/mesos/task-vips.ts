import { ShapeError } from "../../../lib/formats/shape.ts";
import { LIMIT } from "../../limit.ts";
import { applyPortLabels, type ContainerPort } from "../../port-labels.ts";
import { addVips, type MesosPort } from "./task-ports.ts";

// Some frameworks, such as mesos-compose, can label a task but not its ports. Such a task declares its virtual IPs as a
// Docker container does.

/** A task's `VIP_<x>`, `VIP_<x>.port` and `L4LB_` labels. */
export type VipLabels = Readonly<Record<string, string>>;

type Label = readonly [key: string, value: string];

/** Returns undefined if the task itself declares no virtual IP. */
export function selectVipLabels(labels: readonly Label[]): VipLabels | undefined {
  const vips = new Set(labels.filter(declaresVip).map(([key]) => key));
  if (vips.size === 0) return undefined;
  const selected = labels.filter(([key]) => vips.has(key.replace(/\.port$/, "")) || /^L4LB_[A-Z]+$/.test(key));
  return Object.fromEntries(selected);
}

/** Task labels are free text, so a label such as `vip_tier=gold` is not a mistake. `VIP_PORT<n>` has its own format. */
function declaresVip([key, value]: Label): boolean {
  if (/^(?:VIP|vip)_\d+$/.test(key)) return true;
  return /^(?:VIP|vip)(?:_[^.]+)?$/.test(key) && /:\d+$/.test(value) && !/^vip_port\d+$/i.test(key);
}

/**
 * Adds the virtual IPs of the task's labels to its ports. A port's own labels take precedence. An unusable label is
 * reported, and does not affect the other labels.
 */
export function applyVipLabels(
  ports: readonly MesosPort[],
  labels: VipLabels,
  onProblem: (error: ShapeError) => void,
): readonly MesosPort[] {
  const entries = Object.entries(labels);
  const vips = entries.filter((label) => declaresVip(label) && !ports.some(({ vips }) => vips.includes(label[1])));
  const options = Object.fromEntries(entries.filter((label) => !declaresVip(label)));
  const candidates = ports.flatMap(({ protocol, container }): ContainerPort[] =>
    container === undefined ? [] : [{ protocol, container }],
  );
  const labeled = vips.flatMap(([key, value], index) => {
    try {
      if (index >= LIMIT.vips) throw new ShapeError(key, `a task can have at most ${LIMIT.vips} such labels`);
      if (value.length > LIMIT.text) throw new ShapeError(key, `is longer than ${LIMIT.text} characters`);
      return applyPortLabels(candidates, { ...options, [key]: value }).filter(({ vips }) => vips.length > 0);
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      onProblem(error);
      return [];
    }
  });
  return addVips(ports, labeled);
}
