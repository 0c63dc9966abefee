import * as v from "valibot";
import type { RecordKind } from "../record.ts";

const prefixText = v.pipe(v.string(), v.maxLength(64));
const integer = v.pipe(v.number(), v.safeInteger());

/** The keys of an overlay in `dcos_overlay_network` format, except for its name. */
export const OVERLAY_FIELDS = {
  subnet: v.exactOptional(prefixText),
  prefix: v.exactOptional(integer),
  subnet6: v.exactOptional(prefixText),
  prefix6: v.exactOptional(integer),
  enabled: v.exactOptional(v.boolean()),
  isolated: v.exactOptional(v.boolean()),
  closed: v.exactOptional(v.boolean()),
  internal: v.exactOptional(v.boolean()),
  project: v.exactOptional(v.pipe(v.string(), v.maxLength(63))),
  gateway: v.exactOptional(prefixText),
  dynamic: v.exactOptional(prefixText),
  static: v.exactOptional(v.array(prefixText)),
};
const overlaySpec = v.object(OVERLAY_FIELDS);
export type OverlaySpec = v.InferOutput<typeof overlaySpec>;

/**
 * Overlays by name. A record without `spec` removes the overlay. An overlay without a record stays as it is, so a
 * leader that has received only some of the records never removes an overlay by mistake.
 */
export const overlayKind: RecordKind<{ readonly spec?: OverlaySpec }> = {
  name: "overlay",
  schema: v.object({ spec: v.exactOptional(overlaySpec) }),
};

const vtepSpec = v.object({
  vtep_subnet: prefixText,
  vtep_subnet6: v.exactOptional(prefixText),
  vtep_mac_oui: v.pipe(v.string(), v.maxLength(17)),
  vtep_mtu: v.exactOptional(integer),
});
export type VtepSpec = v.InferOutput<typeof vtepSpec>;

/** The tunnel endpoint configuration that all overlays share. Its only key is {@link VTEP_KEY}. */
export const vtepKind: RecordKind<VtepSpec> = { name: "vtep", schema: vtepSpec };
export const VTEP_KEY = "cluster";
