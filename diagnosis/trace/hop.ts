import type { CaptureResult } from "../evidence/model.ts";

/** One step of a trace. */
export interface Hop {
  readonly hop: string;
  readonly ok: boolean;
  /** A human-readable result. */
  readonly text: string;
  /** The suggested fix. Each broken hop in the output has one. Commands in backticks can be run verbatim. */
  readonly remedy?: string;
  /** Set if the destination answered a probe from the origin of the trace. */
  readonly verified?: true;
  /** Set with `ok` if a probe failed in a way that affects only some clients, or that clients recover from. */
  readonly warning?: true;
  /** Set if the hop failed without showing why. Another failed hop then summarizes the trace, if it shows a cause. */
  readonly isSymptom?: true;
  /** Set if only large packets are lost. */
  readonly isSizeLimit?: true;
  /** The network policies that refuse the probe. */
  readonly policies?: readonly string[];
  /** The result of a failed probe: `no answer` or an errno name. */
  readonly result?: string;
  /** The conclusion from the kernel capture of this hop's probe. */
  readonly explanation?: CaptureResult["explanation"];
  /** The captured events. */
  readonly evidence?: CaptureResult["evidence"];
}

export function asWarning(hop: Hop): Hop {
  return { ...hop, ok: true, warning: true };
}

export function isClean({ ok, warning }: Hop): boolean {
  return ok && warning !== true;
}
