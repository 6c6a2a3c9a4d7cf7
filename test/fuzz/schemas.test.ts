/** @module-tag slow */
import { schemas } from "./schemas.ts"
import { fuzzTest } from "./tried.ts"

fuzzTest(schemas)
