/**
 * The typed protocols of the key-value store: `wire` for the messages of Titan 0.1.0, and `store`
 * for those in `full-path/Messages.ts`.
 */
import * as StateMachine from "../../../services/StateMachine.ts"
import { codecs as storeCodecs } from "../full-path/Messages.ts"
import { Answer, Command, Query, Result } from "./Commands.ts"
import { codecs } from "./Wire.ts"

export * from "../model/Limits.ts"
export { Answer, Command, Item, Query, Result } from "./Commands.ts"

export const encodings = codecs({ command: Command, result: Result, query: Query, answer: Answer })

export const wire: StateMachine.Protocol<Command, Result, Query, Answer> = StateMachine.protocolOf(encodings)

export const store = StateMachine.protocolOf(storeCodecs)

export const decodeCommand: (bytes: Uint8Array) => Command = encodings.command.decode
