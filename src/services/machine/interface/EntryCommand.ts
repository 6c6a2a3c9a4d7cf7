/** Reads the command of a log entry. Other entries, such as a change of members, have none. */
import type { Entry } from "../../../domain/Entry.ts"

export const commandIn = ({ payload }: Entry): Uint8Array | undefined => "bytes" in payload ? payload.bytes : undefined
