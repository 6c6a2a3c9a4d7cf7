/**
 * The canaries that the harness must find from outside. Each is put into a copy of the sources,
 * which is then built and run.
 */
import { byId, type Canary } from "../canaries/canaries.ts"
import type { profiles } from "./Profiles.ts"

export interface PlantedBug {
  readonly id: string
  readonly canary: Canary
  /** The faults that are likely to expose the bug within `runs` runs of `seconds` seconds each. */
  readonly profile: keyof typeof profiles
  readonly nodes: number
  readonly seconds: number
  readonly runs: number
  /** The violation that the harness must report. */
  readonly finding: RegExp
}

const canary = (id: string): Canary => {
  const found = byId(id)
  if (found === undefined) throw new Error(`unknown canary ${id}`)
  return found
}

const lost = /^(?:Linearizability|Revisions rise|Counters|Lists|Prefix|Stale reads|Log Matching|Agreement)/

export const plantedBugs: ReadonlyArray<PlantedBug> = [
  {
    id: "acknowledge",
    canary: canary("L1c"),
    profile: "isolation",
    nodes: 5,
    seconds: 30,
    runs: 4,
    finding: lost
  },
  {
    id: "read",
    canary: canary("R2f"),
    profile: "replaced",
    nodes: 5,
    seconds: 60,
    runs: 6,
    finding: /^(?:Linearizability|Revisions rise|Prefix|Counters)/
  },
  {
    id: "vote",
    canary: canary("V1d"),
    profile: "votes",
    nodes: 3,
    seconds: 100,
    runs: 4,
    finding: /^(?:Votes|Election Safety)/
  },
  {
    id: "fsync",
    canary: canary("D1c"),
    profile: "power",
    nodes: 5,
    seconds: 30,
    runs: 4,
    finding: lost
  }
]
