import * as config from "../../../agent/config/config.ts";
import { SCHEMA } from "../../../cli/features.ts";

/** The settings readers, for the features of the product. */
export const inspectConfig = config.inspectConfig.bind(undefined, SCHEMA);
export const readConfig = config.readConfig.bind(undefined, SCHEMA);
export const readConfigFromEnv = config.readConfigFromEnv.bind(undefined, SCHEMA);
