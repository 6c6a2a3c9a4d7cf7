/** Applies `statementBytesMax` to the commands, queries and connections of a database. */
import type { EarlyWork } from "../../../services/machine/interface/EarlyWork.ts"
import type { Additions } from "../engine/UserFunctions.ts"
import { statementBytes } from "../model/Limits.ts"
import { decodeCommand, failed, storeCommandOf } from "../model/Messages.ts"

interface Options {
  readonly additions?: Additions | undefined
  readonly statementBytesMax?: number | undefined
}

export const limitOf = ({ statementBytesMax = statementBytes.max }: Options): number => statementBytesMax

const none: Additions = { extensions: [], functions: [], call: (name) => ({ problem: `no such function: ${name}` }) }

export const additionsOf = (options: Options): Additions => ({
  ...options.additions ?? none,
  statementBytesMax: limitOf(options)
})

export const ofCommands = (options: Options): Pick<EarlyWork, "sizesOf" | "isContinuation"> => ({
  sizesOf: (command) => ({ bytesMax: limitOf(options), loggedBytes: storeCommandOf(command)?.length ?? 0 }),
  isContinuation: (bytes) => {
    const command = decodeCommand(bytes)
    return command?._tag === "Run" && command.turn !== undefined && command.skip === undefined
  }
})

export const refusalOfQuery = (options: Options, { length }: Uint8Array): Uint8Array | undefined =>
  length <= limitOf(options) ? undefined : failed(
    "Limit",
    `the statement has more than ${limitOf(options)} bytes; send fewer values at once, or raise statementBytesMax`
  )
