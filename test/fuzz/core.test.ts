/** @module-tag slow */
import { core } from "./core.ts"
import { fuzzTest } from "./tried.ts"

fuzzTest(core)
