import { config as chaiConfig } from "chai";
import * as fc from "fast-check";
import { SEED } from "../support/seed.ts";

// Configures the test libraries alike for the runner, `make coverage` and mocha's own command (.mocharc.cjs).

const MAX_VALUE_CHARACTERS = 1000;

fc.configureGlobal({ seed: SEED });
// `match` and `include` have no diff, so their message must show the value. The default cuts it after 40 characters.
chaiConfig.truncateThreshold = MAX_VALUE_CHARACTERS;
