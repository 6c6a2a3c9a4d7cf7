/**
 * Describes the consumers and idempotency keys of user-defined state machines for `titan status`.
 */
import type { ConsumerStatus, OwnMachine } from "../../services/status/OwnMachine.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { byteSize, counted } from "../../services/text/Wording.ts"
import * as Table from "../text/Table.ts"

const heading = ["MACHINE", "CONSUMER", "BACKLOG", "SIZE", "LIMIT", "FAILURES", "LAST ERROR"]

const row = (machine: string, consumer: ConsumerStatus): ReadonlyArray<string> => {
  const { backlog, backlogBytes, backlogBytesMax, error = "-", failures = 0, name } = consumer
  const sizes = [backlogBytes, backlogBytesMax].map(byteSize)
  return [machine, name, String(backlog), ...sizes, String(failures), error].map(visible)
}

/** Returns a table of the consumers, with an empty line before and after it. */
export const consumerLines = (machines: ReadonlyArray<OwnMachine>): ReadonlyArray<string> => {
  const rows = machines.flatMap(({ consumers = [], machine = "-" }) => consumers.map((one) => row(machine, one)))
  return rows.length === 0 ? [] : ["", Table.format([heading, ...rows]), ""]
}

export const keyLines = (machines: ReadonlyArray<OwnMachine>): ReadonlyArray<string> =>
  machines.flatMap(({ keys, machine = "the state machine" }) =>
    keys === undefined ? [] : `${machine} keeps ${counted(keys, "idempotency key")}`
  )
