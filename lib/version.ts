import { version } from "../package.json" with { type: "json" };

/** Defined by scripts/compile.ts. */
declare const DCOS_NET_COMMIT: string | undefined;

/** The release number. It is informational: nodes negotiate protocol versions separately. */
export const VERSION: string = version;

/** The commit that this executable was built from, as scripts/source-commit prints it. */
export const COMMIT: string = typeof DCOS_NET_COMMIT === "string" ? DCOS_NET_COMMIT : "unknown";
