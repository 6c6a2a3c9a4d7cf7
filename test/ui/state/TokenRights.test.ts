import { assert, it } from "@effect/vitest"
import { describe } from "../../../src/server/ui/TokenAccess.ts"
import * as Rights from "../../../src/services/machine/interface/Rights.ts"
import { ofText } from "../../../src/ui/dashboard/state/KeyNames.ts"
import * as TokenRights from "../../../src/ui/dashboard/state/TokenRights.ts"

const limitsOf = (text: string) => {
  const rights = text.split(" ").map((one) => {
    const right = Rights.parse(one, "write")
    return "problem" in right ? assert.fail(right.problem) : right
  })
  return describe({ name: "shop", role: "write", rights }).limits
}

const all = ["", "keys", "locks", "jobs", "queues", "databases", "members"]

it.each([
  ["shop/", ["", "keys", "locks"]],
  ["queue:emails", ["", "keys", "queues"]],
  ["read:cron:report", ["", "keys", "jobs"]],
  ["semaphore:a*", ["", "keys", "locks"]],
  ["database:stock", ["", "databases"]],
  ["machine:bank", [""]],
  ["read:*", ["", "keys", "locks", "jobs", "queues", "databases"]]
])("a token with the right %s has its pages", (right, pages) => {
  assert.deepStrictEqual(all.filter((page) => TokenRights.seesPage(limitsOf(right), page)), pages)
})

it("a token without limits has all pages", () => {
  assert.deepStrictEqual(all.filter((page) => TokenRights.seesPage(undefined, page)), all)
})

it("tells reading from writing, and names from their beginnings", () => {
  const limits = limitsOf("läden/ read:config/ queue:a/ü read:queue:log* cron:report database:stock read:database:x*")
  const roles = (target: TokenRights.Target) =>
    (["read", "write"] as const).filter((role) => TokenRights.permits(limits, role, target)).join(" ")
  const writes = "read write"
  const reads = "read"
  assert.deepStrictEqual(
    ["läden/1", "läden", "config/"].map((key) => roles({ prefix: ofText(key) })),
    [writes, "", reads]
  )
  assert.deepStrictEqual(["a/ü", "a", "a/ü2", "logins"].map(TokenRights.queue).map(roles), [writes, "", "", reads])
  assert.deepStrictEqual(["report", "reports"].map(TokenRights.scheduledJob).map(roles), [writes, ""])
  assert.deepStrictEqual(["stock", "stocks", "xy"].map((database) => roles({ database })), [writes, "", reads])
})

it("finds the ranges that have keys of the token", () => {
  const limits = limitsOf("b/")
  const ranges = [["", undefined], ["", "b/"], ["", "b/\0"], ["b/z", "c"], ["b0", undefined]] as const
  assert.deepStrictEqual(
    ranges.map(([start, end]) => TokenRights.seesBetween(limits, start, end)),
    [true, false, true, true, false]
  )
})

it("ends only a lease whose keys the token may delete", () => {
  const limits = limitsOf("lock:till read:config/")
  assert.isTrue(TokenRights.mayDelete(limits, ["_titan/locks/till/", "_titan/abandoned/7-a-1"]))
  assert.isFalse(TokenRights.mayDelete(limits, ["_titan/locks/till/", "config/a"]))
})
