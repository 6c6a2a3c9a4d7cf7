/**
 * A simple model of the coordination store. It keeps every past state, and copies all keys for each
 * command.
 */
import { Buffer } from "node:buffer"
import type { BasicCommand, StoreResult } from "../../../../src/layers/kv/full-path/Messages.ts"
import type {
  Compare,
  Keys,
  KeyValue,
  Operation,
  OperationResult
} from "../../../../src/layers/kv/full-path/Operations.ts"

/** Keys are in hexadecimal, so that comparing them compares bytes. */
type Items = ReadonlyMap<string, KeyValue>

export interface Model {
  readonly items: Items
  readonly leases: ReadonlyMap<number, number>
  readonly revision: number
  readonly compacted: number
  /** The keys after each revision. */
  readonly past: ReadonlyMap<number, Items>
}

export const empty: Model = { items: new Map(), leases: new Map(), revision: 0, compacted: 0, past: new Map() }

const hex = (key: Uint8Array): string => Buffer.from(key).toString("hex")

class Refused extends Error {
  readonly result: StoreResult
  constructor(result: StoreResult) {
    super(result._tag)
    this.result = result
  }
}

const within = (items: Items, { from, to }: Keys): ReadonlyArray<KeyValue> =>
  [...items].filter(([key]) =>
    to === undefined ? key === hex(from) : key >= hex(from) && (to.length === 0 || key < hex(to))
  ).toSorted(([a], [b]) => a < b ? -1 : 1).map(([, item]) => item)

const missing: KeyValue = {
  key: new Uint8Array(),
  value: new Uint8Array(),
  createRevision: 0,
  revision: 0,
  version: 0,
  lease: 0
}

const sign = (a: number, b: number) => Math.sign(a - b)

const differenceOf = (item: KeyValue, to: Compare["to"]): number => {
  switch (to._tag) {
    case "Value":
      return Buffer.compare(item.value, to.value)
    case "Version":
      return sign(item.version, to.version)
    case "CreateRevision":
      return sign(item.createRevision, to.revision)
    case "Revision":
      return sign(item.revision, to.revision)
    case "Lease":
      return sign(item.lease, to.lease)
  }
}

const holds = (items: Items, { is, keys, to }: Compare): boolean => {
  const found = within(items, keys)
  if (found.length === 0 && to._tag === "Value") return false
  return (found.length === 0 ? [missing] : found).every((item) => {
    const difference = differenceOf(item, to)
    return is === "=" ? difference === 0 : is === "!=" ? difference !== 0 : is === "<" ? difference < 0 : difference > 0
  })
}

type Get = Extract<Operation, { readonly _tag: "Get" }>

const isWithin = (value: number, min = 0, max = 0) => value >= min && (max === 0 || value <= max)

const withoutValue = (item: KeyValue): KeyValue => ({ ...item, value: new Uint8Array() })

/** One command in progress. */
class Run {
  items: Map<string, KeyValue>
  readonly #model: Model
  readonly #index: number
  hasChanged = false

  constructor(model: Model, index: number) {
    this.items = new Map(model.items)
    this.#model = model
    this.#index = index
  }

  #get(get: Get): OperationResult {
    const latest = this.hasChanged ? this.#index : this.#model.revision
    const at = get.revision || latest
    if (at > latest) throw new Refused({ _tag: "FutureRevision", revision: latest })
    if (at < this.#model.compacted) throw new Refused({ _tag: "Compacted", revision: this.#model.compacted })
    const revisions = [...this.#model.past.keys()].filter((revision) => revision <= at)
    const items = at === latest ? this.items : this.#model.past.get(Math.max(0, ...revisions)) ?? new Map()
    const found = within(items, get.keys)
    const by = get.sortBy ?? "key"
    const order = (a: KeyValue, b: KeyValue) => {
      const x = a[by]
      const y = b[by]
      return typeof x === "number" ? x - Number(y) : Buffer.compare(x, y as Uint8Array)
    }
    const selected = found.filter((item) =>
      isWithin(item.revision, get.minRevision, get.maxRevision)
      && isWithin(item.createRevision, get.minCreateRevision, get.maxCreateRevision)
    ).toSorted((a, b) => get.descending === true ? order(b, a) : order(a, b))
    const limit = get.limit || Infinity
    return {
      _tag: "Got",
      items: get.countOnly === true
        ? []
        : selected.slice(0, limit).map(get.keysOnly === true ? withoutValue : (item) => item),
      count: found.length,
      more: get.countOnly !== true && selected.length > limit
    }
  }

  run(operation: Operation): OperationResult {
    switch (operation._tag) {
      case "Get":
        return this.#get(operation)
      case "Put": {
        const former = this.items.get(hex(operation.key))
        if (former === undefined && (operation.value === undefined || operation.keepLease === true)) {
          throw new Refused({ _tag: "KeyNotFound", key: operation.key })
        }
        if (operation.lease !== undefined && !this.#model.leases.has(operation.lease)) {
          throw new Refused({ _tag: "LeaseNotFound", lease: operation.lease })
        }
        this.items.set(hex(operation.key), {
          key: operation.key,
          value: operation.value ?? former?.value ?? new Uint8Array(),
          createRevision: former?.createRevision ?? this.#index,
          revision: this.#index,
          version: (former?.version ?? 0) + 1,
          lease: operation.keepLease === true ? former?.lease ?? 0 : operation.lease ?? 0
        })
        this.hasChanged = true
        return operation.previous === true && former !== undefined
          ? { _tag: "Wrote", previous: former }
          : { _tag: "Wrote" }
      }
      case "Delete": {
        const found = within(this.items, operation.keys)
        for (const { key } of found) this.items.delete(hex(key))
        this.hasChanged ||= found.length > 0
        return {
          _tag: "Deleted",
          deleted: found.length,
          ...(operation.previous === true ? { previous: found } : {})
        }
      }
      case "Txn": {
        const succeeded = operation.compare.every((compare) => holds(this.items, compare))
        const results = (succeeded ? operation.then : operation.else).map((nested) => this.run(nested))
        return { _tag: "Ran", succeeded, results }
      }
    }
  }
}

const changed = (model: Model, items: Items, index: number): Model => ({
  ...model,
  items,
  revision: index,
  past: new Map(model.past).set(index, items)
})

const executeOrThrow = (model: Model, command: BasicCommand, index: number): readonly [Model, StoreResult] => {
  switch (command._tag) {
    case "Write": {
      const run = new Run(model, index)
      const result = run.run(command.operation)
      const next = run.hasChanged ? changed(model, run.items, index) : model
      return [next, { _tag: "Done", revision: next.revision, result }]
    }
    case "WriteAsEtcd":
      throw new Error("etcd itself is the reference for this command: see the differential test of the etcd port")
    case "GrantLease": {
      const lease = command.lease ?? index
      if (model.leases.has(lease)) return [model, { _tag: "LeaseExists", lease }]
      const leases = new Map(model.leases).set(lease, command.ttlMs)
      return [
        { ...model, leases },
        { _tag: "Granted", revision: model.revision, lease, ttlMs: command.ttlMs, grantRevision: index }
      ]
    }
    case "RevokeLease": {
      if (!model.leases.has(command.lease)) return [model, { _tag: "LeaseNotFound", lease: command.lease }]
      const items = new Map([...model.items].filter(([, { lease }]) => lease !== command.lease))
      const deleted = model.items.size - items.size
      const leases = new Map([...model.leases].filter(([lease]) => lease !== command.lease))
      const next = { ...(deleted === 0 ? model : changed(model, items, index)), leases }
      return [next, { _tag: "Revoked", revision: next.revision, deleted }]
    }
    case "Compact": {
      const { revision } = command
      if (revision > model.revision) return [model, { _tag: "FutureRevision", revision: model.revision }]
      if (revision <= model.compacted) return [model, { _tag: "Compacted", revision: model.compacted }]
      return [{ ...model, compacted: revision }, { _tag: "CompactedTo", revision }]
    }
  }
}

/** Executes a valid command at entry `index`. A refused one changes nothing. */
export const execute = (model: Model, command: BasicCommand, index: number): readonly [Model, StoreResult] => {
  try {
    return executeOrThrow(model, command, index)
  } catch (cause) {
    if (cause instanceof Refused) return [model, cause.result]
    throw cause
  }
}

/** All sequences of puts and deletes that an operation may run. */
const pathsOf = (operation: Operation): ReadonlyArray<ReadonlyArray<Operation>> =>
  operation._tag !== "Txn"
    ? [[operation]]
    : [operation.then, operation.else].flatMap((branch) =>
      branch.reduce<ReadonlyArray<ReadonlyArray<Operation>>>(
        (paths, nested) => paths.flatMap((path) => pathsOf(nested).map((more) => path.concat(more))),
        [[]]
      )
    )

/** Returns true if some path changes a key twice, which makes the operation invalid. */
export const changesTwice = (operation: Operation): boolean =>
  pathsOf(operation).some((path) =>
    path.some((a, i) =>
      a._tag === "Put" && path.some((b, j) =>
        i !== j && ((b._tag === "Put" && hex(a.key) === hex(b.key))
          || (b._tag === "Delete" && within(new Map([[hex(a.key), { ...missing, key: a.key }]]), b.keys).length > 0))
      )
    )
  )
