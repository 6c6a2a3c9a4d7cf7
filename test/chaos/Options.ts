/**
 * The command line of `npm run chaos`.
 */
import { existsSync } from "node:fs"
import { join, resolve } from "node:path"
import { parseArgs } from "node:util"
import { type Profile, profiles } from "./Profiles.ts"

export const usage =
  `usage: npm run chaos -- [--minutes M | --seconds S] [--nodes N] [--seed N] [--runs N --first-seed N] [--keep DIR]
                         [--dist DIR] [--profile NAME] [--machine] [--picture FILE] [--json] | --help

Runs a cluster of processes with clients and with random faults from a seed, then ends all faults and checks the results.

  --minutes M      how long faults last; default 1
  --seconds S      the same in seconds
  --nodes N        initial number of servers, 3 to 7; default 5
  --seed N         decides the faults and the settings of the servers; default: from the clock
  --runs N         number of runs, one after the other; prints a row for each and a table of all faults
  --first-seed N   seed of the first run; each further run adds 1; default 1
  --keep DIR       directory for the folders of the runs; default .chaos
  --dist DIR       another build of the product; default dist
  --profile NAME   set of faults to draw from: ${Object.keys(profiles).join(", ")}; default all
  --machine        the servers are programs with a state machine, whose clients send packs of commands
  --picture FILE   writes the run as an HTML file that shows the servers, faults and requests; by default, only a
                   run with violations writes one, into its folder
  --json           prints the results as one JSON document on the last line

Exit code 0: no violations; 1: violations; 2: wrong usage.`

export class UsageError extends Error {}

export interface Options {
  readonly faultyMs: number
  readonly nodes: number
  readonly seed: number
  readonly runs: number | undefined
  readonly keep: string
  readonly main: string
  readonly profile: Profile
  readonly hasMachine: boolean
  readonly picture: string | undefined
  readonly json: boolean
}

const root = resolve(import.meta.dirname, "../..")

const numberOf = (name: string, text: string, isWhole: boolean, min: number, max: number): number => {
  const number = Number(text)
  if (text.trim() === "" || !(number >= min && number <= max) || (isWhole && !Number.isSafeInteger(number))) {
    const kind = isWhole ? "a whole number" : "a number"
    throw new UsageError(`--${name} must be ${kind} from ${min} to ${max}, but is ${JSON.stringify(text)}`)
  }
  return number
}

const flags = {
  minutes: { type: "string" },
  seconds: { type: "string" },
  nodes: { type: "string", default: "5" },
  seed: { type: "string" },
  runs: { type: "string" },
  "first-seed": { type: "string" },
  keep: { type: "string" },
  dist: { type: "string" },
  profile: { type: "string", default: "all" },
  machine: { type: "boolean", default: false },
  picture: { type: "string" },
  json: { type: "boolean", default: false },
  help: { type: "boolean", default: false }
} as const

const seedMax = 2 ** 32 - 1

/** Returns "help" if `--help` is given. */
export const parse = (args: ReadonlyArray<string>): Options | "help" => {
  const { values } = parseArgs({ args: [...args], options: flags })
  if (values.help) return "help"
  if (values.minutes !== undefined && values.seconds !== undefined) {
    throw new UsageError("--minutes and --seconds: give one of them")
  }
  if (values.runs !== undefined && values.seed !== undefined) {
    throw new UsageError("--runs takes --first-seed in place of --seed")
  }
  if (values.runs !== undefined && values.picture !== undefined) {
    throw new UsageError(
      "--picture is for one run; with --runs, violations write pictures into the folders of their runs"
    )
  }
  if (values.runs === undefined && values["first-seed"] !== undefined) {
    throw new UsageError("--first-seed is for --runs; --seed is for one run")
  }
  const seconds = values.seconds === undefined
    ? 60 * numberOf("minutes", values.minutes ?? "1", false, 0.05, 24 * 60)
    : numberOf("seconds", values.seconds, false, 3, 24 * 3600)
  const profile = Object.entries(profiles).find(([name]) => name === values.profile)?.[1]
  if (profile === undefined) {
    throw new UsageError(`--profile must be one of ${Object.keys(profiles).join(", ")}, but is ${values.profile}`)
  }
  const main = join(resolve(values.dist ?? join(root, "dist")), "main.js")
  if (!existsSync(main)) throw new UsageError(`--dist: ${main} does not exist; create it with npm run build`)
  const runs = values.runs === undefined ? undefined : numberOf("runs", values.runs, true, 1, 10_000)
  return {
    faultyMs: seconds * 1000,
    nodes: numberOf("nodes", values.nodes, true, 3, 7),
    seed: runs !== undefined
      ? numberOf("first-seed", values["first-seed"] ?? "1", true, 0, seedMax)
      : values.seed === undefined
      ? Date.now() % 1_000_000
      : numberOf("seed", values.seed, true, 0, seedMax),
    runs,
    keep: resolve(values.keep ?? join(root, ".chaos")),
    main,
    profile,
    hasMachine: values.machine,
    picture: values.picture,
    json: values.json
  }
}
