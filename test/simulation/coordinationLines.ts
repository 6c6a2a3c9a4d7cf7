/**
 * Requests to the coordination store and their answers as lines of JSON, for other checkers.
 * `--history FILE` of the simulation and `transactions.jsonl` of a chaos run have these lines.
 * Runs with only puts, gets and deletes have those of `src/testing/history/History.ts`.
 *
 * - `client`: the number of the client
 * - `op`: `txn`, `get`, `GrantLease`, `RevokeLease` or `Compact`
 * - `request`, `output`: a transaction has the form of `POST /v1/txn`, with values as text. If it
 *   has changed something, its `revision` is its place in the order of all changes. If the store
 *   refuses a request because of its state, `output` has the error's `_tag`, such as
 *   `LeaseNotFound`
 * - `ok`: `true` (answered), `false` (not applied) or `null` (unknown)
 * - `call`, `return`: times in nanoseconds
 */
import { Buffer } from "node:buffer"
import type { StoreAnswer, StoreCommand, StoreQuery, StoreResult } from "../../src/layers/kv/full-path/Messages.ts"
import type { Compare, Keys, KeyValue, Operation, OperationResult } from "../../src/layers/kv/full-path/Operations.ts"
import type { Recorded } from "../../src/testing/history/LogOrder.ts"

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

const rangeOf = ({ from, to }: Keys): object => {
  if (to === undefined) return { key: text(from) }
  return from.length + to.length === 0 ? { prefix: "" } : { start: text(from), end: text(to) }
}

const expectedOf = (to: Compare["to"]): object => {
  const { _tag, ...expected } = to
  if ("value" in expected) return { value: text(expected.value) }
  return _tag === "CreateRevision" ? { createRevision: to.revision } : expected
}

const txnOf = ({ compare, else: others, then }: Extract<Operation, { readonly _tag: "Txn" }>): object => ({
  compare: compare.map(({ is, keys, to }) => ({ ...rangeOf(keys), is, ...expectedOf(to) })),
  then: then.map(operationOf),
  else: others.map(operationOf)
})

const operationOf = (operation: Operation): object => {
  switch (operation._tag) {
    case "Get": {
      const { _tag, keys, ...options } = operation
      return { get: { ...rangeOf(keys), ...options } }
    }
    case "Put": {
      const { _tag, key, value, ...options } = operation
      return { put: { key: text(key), ...(value === undefined ? {} : { value: text(value) }), ...options } }
    }
    case "Delete": {
      const { _tag, keys, ...options } = operation
      return { delete: { ...rangeOf(keys), ...options } }
    }
    case "Txn":
      return { txn: txnOf(operation) }
  }
}

const itemOf = ({ key, value, ...others }: KeyValue): object => ({ key: text(key), value: text(value), ...others })

const resultOf = (result: OperationResult): object => {
  switch (result._tag) {
    case "Got":
      return { items: result.items.map(itemOf), count: result.count, more: result.more }
    case "Wrote":
      return result.previous === undefined ? {} : { previous: itemOf(result.previous) }
    case "Deleted": {
      const { deleted, previous } = result
      return previous === undefined ? { deleted } : { deleted, previous: previous.map(itemOf) }
    }
    case "Ran":
      return { succeeded: result.succeeded, results: result.results.map(resultOf) }
  }
}

/** Returns the name of a request and its content. */
export const requestOf = (request: StoreCommand | StoreQuery): readonly [op: string, request: object] => {
  switch (request._tag) {
    case "Write":
    case "Run": {
      const [[op, content] = ["", {}]] = Object.entries(operationOf(request.operation))
      return [op, content]
    }
    default: {
      const { _tag, ...content } = request
      return [_tag, content]
    }
  }
}

const outputOf = (answer: StoreAnswer | StoreResult): object =>
  answer._tag === "Done" ? { revision: answer.revision, ...resultOf(answer.result) } : answer

export const lineOf = (
  { call, client, outcome, request, return: end }: Recorded<StoreCommand, StoreResult, StoreQuery, StoreAnswer>
): string => {
  const [op, content] = requestOf(request._tag === "Command" ? request.command : request.query)
  const output = outcome._tag === "Done" ? outputOf(outcome.value) : null
  const ok = outcome._tag === "Done" ? true : outcome._tag === "Unknown" ? null : false
  return `${JSON.stringify({ client, op, request: content, ok, output, call, return: end ?? null })}\n`
}
