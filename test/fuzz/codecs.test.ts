/** @module-tag slow */
import { codecs } from "./codecs.ts"
import { fuzzTest } from "./tried.ts"

fuzzTest(codecs)
