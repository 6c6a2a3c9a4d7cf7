import * as Formatter from "effect/Formatter"
import { type TestedLayers, testedLayers } from "../cluster/ClusterOptions.ts"

/**
 * Formats options as source code, so that a failure report can show the call that repeats the run.
 * Options that can't be printed (`storage`, `transport` and those named in `others`) appear as
 * shorthand properties.
 */
export const optionsText = <O extends TestedLayers>(options: O, others: ReadonlyArray<string> = []): string => {
  const { storage: _storage, transport: _transport, ...values } = options
  const variables = [...others, ...Object.keys(testedLayers(options))].map((name) => `${name},`)
  return `{${variables.join("")}${Formatter.format(values).slice(1)}`
}
