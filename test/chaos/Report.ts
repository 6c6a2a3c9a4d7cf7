/**
 * The output of runs: progress, a summary with tables, and one row for each of several runs.
 */
import type { Changes } from "./Changes.ts"
import type { Cluster } from "./Cluster.ts"
import type { Checked } from "./Ending.ts"
import type { Nemesis } from "./Nemesis.ts"
import { kinds, type Plan } from "./Plan.ts"
import type { Count, Recording } from "./Recording.ts"
import type { Segments } from "./Segments.ts"
import type { Watch } from "./Watch.ts"

interface Asked {
  readonly seed: number
  readonly faultyMs: number
  readonly nodes: number
  readonly command: string
}

export interface Progress {
  readonly cluster: Cluster
  readonly recording: Recording
  readonly nemesis: Nemesis
  readonly watch: Watch
  readonly beginMs: number
}

export interface Summary {
  readonly seed: number
  readonly faultySeconds: number
  readonly wallSeconds: number
  readonly nodes: number
  readonly servers: {
    readonly peerProtocols: ReadonlyArray<string>
    readonly snapshotEntries: number
    readonly segmentBytes: number
    readonly electionTimeoutMs: string
    /**
     * The factor by which election timeouts were longer than planned, because the machine was busy.
     */
    readonly timeoutsTimes: number
    readonly leaseReads: boolean
  }
  readonly operations: Count & { readonly perSecond: number }
  readonly byKind: Readonly<Record<string, Count>>
  readonly reasons: Readonly<Record<string, number>>
  readonly faults: number
  readonly faultsByKind: Readonly<Record<string, number>>
  /** The steps of the operators' procedures, such as kills during a catch-up. */
  readonly steps: Readonly<Record<string, number>>
  /** Number of log segments created, by all servers and by the server with the most. */
  readonly segments: { readonly begun: number; readonly mostOfOne: number }
  /** Number of requests refused because the leader's disk was full. */
  readonly diskFull: number
  readonly longestGapMs: number
  readonly longestGapAtMs: number
  readonly elections: number
  readonly highestTerm: number
  readonly keys: number
  readonly staleReads: number
  readonly transactions: number
  readonly leases: number
  /** Number of changes that the watch of all keys has delivered. */
  readonly changes: number
  readonly entriesCompared: number
  readonly packsCompared: number
  readonly votesRead: number
  readonly checkMs: number
  readonly violations: ReadonlyArray<string>
  readonly folder: string
  /** The line that names the picture of the run, if there is one. */
  readonly picture?: string
  readonly command: string
}

const grouped = (value: number): string => Math.round(value).toLocaleString("en")

const total = (recording: Recording): Count => {
  const sum = { acknowledged: 0, refused: 0, unknown: 0 }
  for (const { acknowledged, refused, unknown } of recording.counts.values()) {
    sum.acknowledged += acknowledged
    sum.refused += refused
    sum.unknown += unknown
  }
  return sum
}

export const heading = (plan: Plan, { faultyMs, nodes, seed }: Asked, root: string): string => {
  const protocols = [...new Set(plan.peerProtocols.slice(0, nodes))].join(" and ")
  return `seed ${seed}: ${nodes} servers, ${
    faultyMs / 1000
  } s of ${plan.faults.length} faults; peers by ${protocols}, snapshots every ` +
    `${grouped(plan.snapshotEntries)} entries, files of the log of ${
      plan.segmentBytes >> 10
    } KiB, election timeouts of ${plan.electionTimeoutMs.join("-")} ms, ` +
    `${plan.leaseReads ? "with" : "without"} leases\n${root}`
}

export const progress = ({ beginMs, nemesis, recording, watch }: Progress, leader: string | undefined): string => {
  const { acknowledged, refused, unknown } = total(recording)
  const seconds = (performance.now() - beginMs) / 1000
  const counts = `${grouped(acknowledged)} acknowledged, ${grouped(refused)} refused, ${grouped(unknown)} unknown`
  const led = `${leader ?? "no leader"}, ${watch.leaders.size} elections`
  const bad = recording.violations.length === 0 ? "" : `; ${recording.violations.length} VIOLATIONS`
  const underWay = nemesis.underWay.length === 0 ? "no fault" : nemesis.underWay.join(" + ")
  return `${seconds.toFixed(0).padStart(5)} s  ${counts}; ${led}; ${underWay}${bad}`
}

const diskFullOf = ({ reasons }: Recording): number =>
  [...reasons].filter(([reason]) => /^refused: .*DiskFull/.test(reason)).reduce((sum, [, count]) => sum + count, 0)

export const summarize = (run: {
  readonly options: Asked
  readonly plan: Plan
  readonly recording: Recording
  readonly nemesis: Nemesis
  readonly watch: Watch
  readonly segments: Pick<Segments, "begun" | "mostOfOne">
  readonly timeoutsTimes: number
  readonly checked: Checked | undefined
  readonly changes: Pick<Changes, "count"> | undefined
  readonly unrestMs: number
  readonly wallMs: number
  readonly root: string
}): Summary => {
  const { checked, nemesis, options, plan, recording, segments, unrestMs, wallMs, watch } = run
  const operations = total(recording)
  return {
    seed: options.seed,
    faultySeconds: options.faultyMs / 1000,
    wallSeconds: Math.round(wallMs / 1000),
    nodes: options.nodes,
    servers: {
      peerProtocols: plan.peerProtocols.slice(0, options.nodes),
      snapshotEntries: plan.snapshotEntries,
      segmentBytes: plan.segmentBytes,
      electionTimeoutMs: plan.electionTimeoutMs.join("-"),
      timeoutsTimes: run.timeoutsTimes,
      leaseReads: plan.leaseReads
    },
    operations: { ...operations, perSecond: Math.round(operations.acknowledged / (unrestMs / 1000)) },
    byKind: Object.fromEntries([...recording.counts].toSorted()),
    reasons: Object.fromEntries([...recording.reasons].toSorted((a, b) => b[1] - a[1])),
    faults: [...nemesis.counts.values()].reduce((sum, count) => sum + count, 0),
    faultsByKind: Object.fromEntries([...nemesis.counts].toSorted()),
    steps: Object.fromEntries([...nemesis.steps].toSorted()),
    segments: { begun: segments.begun, mostOfOne: segments.mostOfOne },
    diskFull: diskFullOf(recording),
    longestGapMs: Math.round(recording.longestGapMs),
    longestGapAtMs: Math.round(recording.longestGapAtMs),
    elections: watch.leaders.size,
    highestTerm: Math.max(0, ...watch.leaders.keys()),
    keys: new Set(recording.history.map(({ key }) => key)).size,
    staleReads: recording.staleReads.length,
    transactions: recording.transactions.length,
    leases: recording.leases.length,
    changes: run.changes?.count ?? 0,
    entriesCompared: checked?.entries ?? 0,
    packsCompared: checked?.packs ?? 0,
    votesRead: checked?.votes ?? 0,
    checkMs: checked?.checkMs ?? 0,
    violations: recording.violations,
    folder: run.root,
    command: options.command
  }
}

/** Aligns the first column to the left and the others to the right. */
const table = (rows: ReadonlyArray<ReadonlyArray<string>>): string => {
  const widths = (rows[0] ?? []).map((_, i) => Math.max(...rows.map((row) => row[i]?.length ?? 0)))
  return rows.map((row) =>
    row.map((cell, i) => i === 0 ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0)).join("  ")
  ).join("\n")
}

const violationLinesMax = 60

const checkedText = (summary: Summary): string =>
  [
    `${grouped(summary.keys)} keys`,
    `${grouped(summary.staleReads)} stale reads`,
    `${grouped(summary.transactions)} transactions`,
    `${grouped(summary.leases)} leases`,
    `${grouped(summary.changes)} watched changes`,
    `${grouped(summary.entriesCompared)} log entries with ${grouped(summary.packsCompared)} packs`,
    `${grouped(summary.votesRead)} votes on disk`
  ].join(", ")

/** Formats the summary of one run for people. */
export const format = (summary: Summary): string => {
  const { byKind, checkMs, faultsByKind, operations, violations } = summary
  const rowOf = (name: string, { acknowledged, refused, unknown }: Count) =>
    [name, grouped(acknowledged), grouped(refused), grouped(unknown)] as const
  const operationRows = [
    ["operation", "acknowledged", "refused", "unknown"],
    ...Object.entries(byKind).map(([name, count]) => rowOf(name, count)),
    rowOf("all", operations)
  ]
  const faultRows = [["fault", "times"], ...Object.entries(faultsByKind).map(([kind, count]) => [kind, `${count}`])]
  const stepRows = Object.entries(summary.steps).map(([name, count]) => [name, `${count}`])
  const gap = `${(summary.longestGapMs / 1000).toFixed(1)} s, until ${(summary.longestGapAtMs / 1000).toFixed(0)} s`
  return [
    "",
    table(operationRows),
    "",
    table(faultRows),
    ...(stepRows.length === 0 ? [] : ["", table([["step", "times"], ...stepRows])]),
    "",
    `longest time without a successful write: ${gap}`,
    `files of the log begun: ${grouped(summary.segments.begun)}, by one server at most ${
      grouped(summary.segments.mostOfOne)
    }; refused as a disk was full: ${grouped(summary.diskFull)}`,
    `elections: ${summary.elections}, up to term ${summary.highestTerm}`,
    `checked: ${checkedText(summary)}; ${(checkMs / 1000).toFixed(1)} s for the history`,
    violations.length === 0
      ? "violations: none"
      : `violations: ${violations.length}\n${violations.join("\n").split("\n").slice(0, violationLinesMax).join("\n")}`,
    `${summary.folder}`,
    ...(summary.picture === undefined ? [] : [summary.picture]),
    `again: ${summary.command}`
  ].join("\n")
}

const columns: ReadonlyArray<readonly [string, (summary: Summary) => string]> = [
  ["seed", ({ seed }) => `${seed}`],
  ["peers by", ({ servers }) => [...new Set(servers.peerProtocols)].toSorted().join("+")],
  ["acknowledged", ({ operations }) => grouped(operations.acknowledged)],
  ["refused", ({ operations }) => grouped(operations.refused)],
  ["unknown", ({ operations }) => grouped(operations.unknown)],
  ["faults", ({ faults }) => `${faults}`],
  ["kinds", ({ faultsByKind }) => `${Object.keys(faultsByKind).length}`],
  ["segments", ({ segments }) => grouped(segments.begun)],
  ["disk full", ({ diskFull }) => grouped(diskFull)],
  ["elections", ({ elections }) => grouped(elections)],
  ["longest without a write", ({ longestGapMs }) => `${(longestGapMs / 1000).toFixed(1)} s`],
  ["violations", ({ violations }) => `${violations.length}`]
]

const line = (cells: ReadonlyArray<string>) => `| ${cells.join(" | ")} |`

/** Formats one row for each run, as a Markdown table. */
export const rows = (summaries: ReadonlyArray<Summary>): string =>
  [
    line(columns.map(([name]) => name)),
    line(columns.map(() => "---:")),
    ...summaries.map((summary) => line(columns.map(([, cell]) => cell(summary))))
  ].join("\n")

/** Formats how often each kind of fault hit a server in all runs; includes kinds that never did. */
export const faultRows = (summaries: ReadonlyArray<Summary>): string =>
  [
    line(["fault", "times", "fewest in a run"]),
    line(["---", "---:", "---:"]),
    ...kinds.map((kind) => {
      const counts = summaries.map(({ faultsByKind }) => faultsByKind[kind] ?? 0)
      return line([kind, `${counts.reduce((sum, count) => sum + count, 0)}`, `${Math.min(...counts)}`])
    })
  ].join("\n")
