import { join } from "node:path";

/** The root of the checkout. Test files are identified by their path relative to it. */
export const ROOT: string = join(import.meta.dir, "../..");
