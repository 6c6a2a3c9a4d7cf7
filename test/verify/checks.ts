/** Divides the parts into checks. A run chooses, repeats and stores each check as a whole. */
import type { Canary } from "../canaries/canaries.ts"
import { memoized, read } from "../imports.ts"
import { isQuick } from "../quick.ts"
import * as Inputs from "./inputs.ts"
import type { Part } from "./parts.ts"

export type Work =
  /** The tests of one file that belong to the part. */
  | { readonly _tag: "Tests"; readonly file: string }
  | { readonly _tag: "Script"; readonly args: ReadonlyArray<string>; readonly hasServers: boolean }
  | { readonly _tag: "Canary"; readonly canary: Canary }

export type Check = Work & {
  readonly part: string
  /** Unique within the part. */
  readonly name: string
  /** Repeats the check alone. */
  readonly command: string
  readonly dependsOn: Inputs.Inputs
}

export interface Result {
  readonly isPassed: boolean
  /** Says what has failed. */
  readonly detail: string
  readonly seconds: number
  /** The number of tests that have passed. */
  readonly testCount?: number
}

const textOf = memoized(read)

/** Searches the text for tags, because loading all files would take minutes. */
const mayHaveTests = (file: string, { name, tag }: Part): boolean => {
  if (name === "quick") return isQuick(file)
  if (name === "rest") return !/^ \* @module-tag long\//m.test(textOf(file))
  return tag !== undefined && textOf(file).includes(tag)
}

export const checksOf = (part: Part, files: ReadonlyArray<string>, firstSeed: number): ReadonlyArray<Check> => [
  ...files.filter((file) => Inputs.isTest(file) && mayHaveTests(file, part)).map((file): Check => ({
    _tag: "Tests",
    file,
    part: part.name,
    name: file,
    command: part.tag === undefined
      ? `npm run test:all -- ${file}`
      : `npx vitest run --tags-filter ${part.tag} ${file}`,
    dependsOn: Inputs.ofTests(file)
  })),
  ...(part.scripts?.(firstSeed) ?? []).map((args): Check => {
    const [entry = "", script] = args
    const name = entry === "--run" ? `npm run ${script}` : `npx node ${args.join(" ")}`
    const dependsOn = entry === "--run" ? Inputs.allButDocs : Inputs.ofProgram(entry)
    return {
      _tag: "Script",
      args,
      hasServers: part.hasServers === true,
      part: part.name,
      name,
      command: name,
      dependsOn
    }
  }),
  ...(part.canaries ?? []).map((canary): Check => ({
    _tag: "Canary",
    canary,
    part: part.name,
    name: canary.id,
    command: `npm run canaries -- --only ${canary.id}`,
    dependsOn: Inputs.ofCanary(canary)
  }))
]
