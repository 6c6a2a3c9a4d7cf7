/** Reads from a statement's bytecode, its "program", whether it writes and how long it can take. */
import { linearFunctions } from "./BriefFunctions.ts"

/** An instruction, as `explain` lists it. */
export interface Instruction {
  readonly addr: number
  readonly opcode: string
  readonly p1: number
  readonly p2: number
  readonly p3: number
  readonly p4: string | null
  readonly p5: number
}

type Program = ReadonlyArray<Instruction>

export interface Cost {
  readonly isWrite: boolean
  /**
   * The statement is a read that loops over none of the user's tables, such as a lookup by key. So
   * it is quick enough to run in the server's own thread.
   */
  readonly isBrief: boolean
  /** The statement may never end. */
  readonly isRecursive: boolean
  /** The statement looks at the file, so it begins the snapshot of a transaction. */
  readonly readsFile?: boolean
  /** The statement returns at most one row. */
  readonly isSingle?: boolean
  /** Each pass of the statement's only loop returns a row, so it is brief if its rows are few. */
  readonly isRange?: boolean
  /** For a statement with `isRange`, the value of its `limit` clause, if that is a constant. */
  readonly limit?: number | undefined
}

/** The opcodes that jump back to the beginning of a loop over a cursor. */
const loopEnds: ReadonlySet<string> = new Set(["Next", "Prev", "SorterNext"])

/**
 * The opcodes that may take any time: they visit a whole table, change the schema, or use a virtual
 * table, whose loops the program doesn't show.
 */
const unbounded: ReadonlySet<string> = new Set([
  "Count",
  "Clear",
  "Destroy",
  "IntegrityCk",
  "SqlExec",
  "SetCookie",
  "LoadAnalysis",
  "VFilter",
  "VUpdate"
])

/**
 * The most instructions, function calls and result columns of a brief read. They are low because
 * such a read blocks the server's thread, and each instruction may handle a value of 8 MiB.
 */
const limits = { instructions: 400, calls: 16, columns: 100 } as const

const opens = /^(?:Open|Reopen|SorterOpen)/

/** Returns the name of the function that an instruction calls, such as `date` for `date(-1)`. */
export const calledBy = ({ opcode, p4 }: Instruction): string | undefined =>
  opcode === "Function" || opcode === "PureFunc" ? p4?.slice(0, p4.lastIndexOf("(")) : undefined

const isLinear = (instruction: Instruction): boolean => {
  const name = calledBy(instruction)
  return name === undefined || linearFunctions.has(name) || linearFunctions.has(instruction.p4 ?? "")
}

/**
 * Returns the first and last address of each loop over the statement's own temporary results.
 * Returns `undefined` if any loop runs over a stored table other than `sqlite_sequence`.
 */
const ownLoops = (program: Program, sequenceRoot: number): Array<[number, number]> | undefined => {
  const loops: Array<[number, number]> = []
  for (const { addr, opcode, p1, p2 } of program) {
    if ((opcode === "Yield" && p2 !== 0) || opcode === "RowSetRead") loops.push([addr, Math.max(addr, p2 - 1)])
    if (!loopEnds.has(opcode)) continue
    const isOpening = (one: Instruction): boolean => one.p1 === p1 && opens.test(one.opcode)
    // Find the instruction that opens the loop's cursor. It may come after the loop, because a
    // program begins with a jump to its last instructions.
    const opened = program.findLast((one) => one.addr < addr && isOpening(one)) ?? program.findLast(isOpening)
    if (opened?.opcode === "OpenEphemeral" || opened?.opcode === "SorterOpen") loops.push([p2, addr])
    else if (opened?.opcode !== "OpenRead" || opened.p2 !== sequenceRoot) return undefined
  }
  return loops
}

const isBrief = (program: Program, sequenceRoot: number): boolean => {
  const calls = program.filter(({ opcode }) => ["Function", "PureFunc", "Concat"].includes(opcode)).length
  if (program.length > limits.instructions || calls > limits.calls) return false
  const isWide = ({ opcode, p2 }: Instruction): boolean => opcode === "ResultRow" && p2 > limits.columns
  if (program.some((one) => unbounded.has(one.opcode) || isWide(one) || !isLinear(one))) return false
  const loops = ownLoops(program, sequenceRoot)?.toSorted(([a], [b]) => a - b)
  if (loops === undefined || (loops.length > 0 && calls > 0)) return false
  return loops.every(([first], k) => first > (loops[k - 1]?.[1] ?? -1))
}

/** Matches the opcodes whose operand `p2` is not a jump target. For all others, it may be one. */
const neverJumps = /^(?:Column|Rowid|IdxRowid|DeferredSeek|S?Copy|Integer|String8|Null|Variable|Affinity)$/

/** Opcodes that jump in ways that `isRange` doesn't follow, or do an unknown amount of work. */
const obscure = /^(?:Yield|Gosub|RowSetRead|Jump|Function|PureFunc|Concat|Agg\w+)$/

const isRange = (program: Program): boolean => {
  const [end, ...others] = program.filter(({ opcode }) => opcode === "Next" || opcode === "Prev")
  if (end === undefined || others.length > 0 || program[end.addr + 1]?.opcode !== "Halt") return false
  if (program.some(({ opcode }) => obscure.test(opcode) || opcode === "SorterNext")) return false
  const row = program.find(({ opcode }) => opcode === "ResultRow")
  if (row === undefined || row.addr < end.p2 || row.addr > end.addr) return false
  // Look for a jump past the instruction that returns the row, which a condition or an `offset`
  // causes. Such a loop can make many passes for few rows.
  const skipsRow = ({ opcode, p2 }: Instruction): boolean => !neverJumps.test(opcode) && p2 > row.addr && p2 <= end.addr
  return !program.slice(end.p2, row.addr).some(skipsRow) && isBrief(program.filter((one) => one !== end), -1)
}

const limitOf = (program: Program): number | undefined => {
  const counter = program[program.findIndex(({ opcode }) => opcode === "ResultRow") + 1]
  // `MustBeInt` shows that the limit may not be a constant, because SQLite adds this type check for
  // every limit that isn't one.
  if (counter?.opcode !== "DecrJumpZero" || program.some(({ opcode }) => opcode === "MustBeInt")) return undefined
  return program.find(({ opcode, p1, p2 }) => opcode === "Integer" && p2 === counter.p1 && p1 > 0)?.p1
}

/** Returns the first pages of the tables and indexes that a program may read from end to end. */
export const scannedBy = (program: Program): Array<number> => {
  const scans = program.filter(({ opcode }) => loopEnds.has(opcode) || opcode === "Count")
  const cursors = new Set(scans.map(({ p1 }) => p1))
  // The flag 2 marks an index in which the program looks only for equal keys.
  return program.filter(({ opcode, p1, p5 }) => opcode === "OpenRead" && cursors.has(p1) && (p5 & 2) === 0)
    .map(({ p2 }) => p2)
}

/**
 * Classifies a statement by its program. `sequenceRoot` is the first page of `sqlite_sequence`. A
 * loop over that table counts as short, because it has only one row for each table.
 */
export const costOf = (program: Program, isRecursive: boolean, sequenceRoot: number): Cost => {
  const isWrite = program.some(({ opcode, p2 }) => opcode === "Transaction" && p2 !== 0)
  const brief = !isWrite && !isRecursive && isBrief(program, sequenceRoot)
  const repeats = program.some(({ opcode }) => loopEnds.has(opcode) || /^(?:Yield|Gosub|RowSetRead)$/.test(opcode))
  const isSingle = brief && !repeats && program.filter(({ opcode }) => opcode === "ResultRow").length === 1
  const range = !isWrite && !isRecursive && isRange(program)
  const readsFile = program.some(({ opcode }) => opcode === "Transaction")
  const limit = range ? limitOf(program) : undefined
  return { isWrite, isBrief: brief, isRecursive, readsFile, isSingle, isRange: range, limit }
}
