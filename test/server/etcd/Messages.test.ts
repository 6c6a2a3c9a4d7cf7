/** Compares the messages with etcd's own definitions, which the npm package `etcd3` contains. */
import { assert, it } from "@effect/vitest"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import * as Messages from "../../../src/server/etcd/Messages.ts"
import * as Protobuf from "../../../src/server/etcd/Protobuf.ts"

const definitions = ["rpc", "kv", "auth"]
  .map((name) => readFileSync(join(import.meta.dirname, `../../../node_modules/etcd3/proto/${name}.proto`), "utf8"))
  .join("\n").replaceAll(/\/\/.*/g, "")

const enumPattern = /enum \w+ \{([^}]*)\}/g

/** Returns each `name = number` of a text, in the order of the numbers. */
const numbered = (text: string): ReadonlyArray<string> =>
  [...text.matchAll(/(\w+) *= *(\d+)/g)].toSorted((a, b) => Number(a[2]) - Number(b[2])).map(([, a, b]) => `${a}=${b}`)

/** The package spells `NOT_EQUAL` as `NotEqual`. */
const enums = [...definitions.matchAll(enumPattern)].map(([, body = ""]) => numbered(body).join().toUpperCase())
const fieldsByMessage = new Map(
  definitions.replaceAll(enumPattern, "").split(/^message /m).slice(1).map((
    text
  ) => [/^\w+/.exec(text)?.[0], numbered(text)])
)

/** The package lacks the services of locks, elections and health, and the methods of etcd 3.5. */
const undefinedThere = /^(?:Lock|Unlock|Leader|Campaign|Proclaim|Resign|Health|AuthStatus)/

type Described = ReturnType<typeof Protobuf.descriptor>

it("messages have etcd's names and numbers of fields and enum values", () => {
  const all = new Set<Described>(
    Object.values(Messages).flatMap((one) => "fields" in one ? [Protobuf.descriptor(one)] : [])
  )
  for (const { fields, name } of all) {
    if (undefinedThere.test(name)) continue
    assert.sameMembers(fields.map((field) => `${field.name}=${field.number}`), [
      ...fieldsByMessage.get(name) ?? ["absent"]
    ], name)
    for (const field of fields) {
      if (field.message !== undefined) all.add(field.message)
      if (field.enum !== undefined) {
        assert.include(
          enums,
          field.enum.values.map((one) => `${one.name}=${one.number}`).join().replaceAll("_", "")
        )
      }
    }
  }
  assert.isAbove(all.size, 70)
})

it("JSON requests may name the absence of an alarm as etcd or as earlier versions do", () => {
  for (const alarm of ["NONE", "NO_ALARM"]) {
    assert.strictEqual(Protobuf.decodeJson(Messages.AlarmRequest, { alarm }).alarm, 0)
  }
  assert.throws(() => Protobuf.decodeJson(Messages.AlarmRequest, { action: "NO_ALARM" }), /NO_ALARM/)
})
