/** Reads from the program of a statement whether it writes, and how long it can take. */

/** An instruction, as `explain` lists it. */
export interface Instruction {
  readonly addr: number
  readonly opcode: string
  readonly p1: number
  readonly p2: number
}

export interface Cost {
  readonly isWrite: boolean
  /** The statement has no loop over a table, so it touches only a few pages. */
  readonly isBrief: boolean
  /** The statement may never end. */
  readonly isRecursive: boolean
}

const loops: ReadonlySet<string> = new Set(["Next", "Prev", "VNext", "SorterNext"])

/** These visit a whole table, or change the schema. */
const wholeTables: ReadonlySet<string> = new Set([
  "Count",
  "Clear",
  "Destroy",
  "IntegrityCk",
  "SqlExec",
  "SetCookie",
  "LoadAnalysis",
  "VFilter"
])

/** Loops over the statement's own values are short, unless several are nested. */
const ownLoopsMax = 2

const opens = /^(?:Open|Reopen|SorterOpen|VOpen)/

/** `sequenceRoot` is the first page of the table for `autoincrement`, which has a row per table. */
export const costOf = (program: ReadonlyArray<Instruction>, isRecursive: boolean, sequenceRoot: number): Cost => {
  let [isBrief, ownLoops] = [!isRecursive, 0]
  let cursors = new Map<number, Instruction>()
  for (const instruction of program) {
    const { addr, opcode, p1 } = instruction
    // Each trigger has a program of its own.
    if (addr === 0) cursors = new Map()
    if (opens.test(opcode)) cursors.set(p1, instruction)
    if (wholeTables.has(opcode)) isBrief = false
    if (opcode === "InitCoroutine") ownLoops++
    if (!loops.has(opcode)) continue
    // The table for `returning` is opened by the last instructions, which run first.
    const opened = cursors.get(p1) ?? program.findLast((one) => one.p1 === p1 && opens.test(one.opcode))
    if (opened?.opcode === "OpenEphemeral") ownLoops++
    else if (opened?.opcode !== "OpenRead" || opened.p2 !== sequenceRoot) isBrief = false
  }
  const isWrite = program.some(({ opcode, p2 }) => opcode === "Transaction" && p2 !== 0)
  return { isWrite, isBrief: isBrief && ownLoops <= ownLoopsMax, isRecursive }
}
