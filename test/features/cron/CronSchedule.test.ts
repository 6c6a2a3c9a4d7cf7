import { assert, describe, it } from "@effect/vitest"
import * as Cron from "effect/Cron"
import * as Result from "effect/Result"
import { make, Occurrences } from "../../../src/features/cron/CronSchedule.ts"
import { randomBelow } from "../../domain/Given.ts"

const occurrencesOf = (...given: Parameters<typeof make>) => new Occurrences(Result.getOrThrow(make(...given)))

const between = (occurrences: Occurrences, from: string, to: string, max: number) =>
  occurrences.between(Date.parse(from), Date.parse(to), max).map((at) => new Date(at).toISOString().slice(0, 16))

describe("the occurrences of a schedule", () => {
  it("are the same on all machines, because the default time zone is UTC", () => {
    for (const schedule of ["0 3 * * *", Cron.parseUnsafe("0 3 * * *")]) {
      const found = between(occurrencesOf(schedule, undefined), "2026-07-01T00:00Z", "2026-07-02T00:00Z", 9)
      assert.deepStrictEqual(found, ["2026-07-01T03:00"])
    }
  })

  it("survive their way through the store, even if day and weekday must both match", () => {
    for (const text of ["0 0 */2 * 1", "0 0 1,15 * 1"]) {
      const cron = Cron.parseUnsafe(text, "Europe/Berlin")
      const stored = Result.getOrThrow(make(cron, undefined))
      let expected = 0
      let found = 0
      for (let i = 0; i < 20; i++) {
        expected = Cron.next(cron, expected).getTime()
        found = new Occurrences(stored).after(found)
        assert.strictEqual(found, expected)
      }
    }
  })

  it("include a time once on the days on which daylight saving time begins and ends", () => {
    const daily = occurrencesOf("30 2 * * *", "Europe/Berlin")
    assert.deepStrictEqual(between(daily, "2027-03-27T12:00Z", "2027-03-29T12:00Z", 9), [
      "2027-03-28T01:30",
      "2027-03-29T00:30"
    ])
    assert.deepStrictEqual(between(daily, "2026-10-24T12:00Z", "2026-10-26T12:00Z", 9), [
      "2026-10-25T00:30",
      "2026-10-26T01:30"
    ])
  })

  it("are found after a year in which nobody looked", () => {
    const everyMinute = occurrencesOf("* * * * *", "Europe/Berlin")
    assert.deepStrictEqual(between(everyMinute, "2026-01-01T00:00Z", "2027-01-01T00:00:59Z", 2), [
      "2026-12-31T23:59",
      "2027-01-01T00:00"
    ])
  })

  it("are the latest ones, however many were missed", () => {
    for (const schedule of ["* * * * * *", "*/7 2,3 * * *", "30 2 * * 0"]) {
      const occurrences = occurrencesOf(schedule, "Europe/Berlin")
      const fromMs = Date.parse("2026-10-20T00:00:00.5Z")
      const all = [occurrences.after(fromMs)]
      while (all.length < 250) all.push(occurrences.after(all.at(-1) ?? 0))
      for (const count of [99, 100, 101, 105, 199, 200, 250]) {
        for (const max of [1, 7, 100]) {
          const found = occurrences.between(fromMs, (all[count - 1] ?? 0) + count % 2 * 999, max)
          assert.deepStrictEqual(found, all.slice(0, count).slice(-max), `${schedule}, ${max} of ${count}`)
        }
      }
    }
  })

  it("never come if an earlier version accepted an impossible date", () => {
    const stored = { schedule: "0 0 30 2 *", timeZone: "UTC" }
    assert.strictEqual(new Occurrences(stored).after(0), Infinity)
  })

  it("are those of Effect where the clocks do not change", () => {
    const below = randomBelow(1)
    const oneOf = (...texts: ReadonlyArray<string>) => texts[below(texts.length)] ?? ""
    for (let i = 0; i < 300; i++) {
      const text = [
        oneOf("0", "*/15", "7,30", "5/20", "*"),
        oneOf("*", "3", "*/5", "22-23,0-2", "0-23"),
        oneOf("*", "1", "31", "*/2", "29", "10-12"),
        oneOf("*", "2,4", "jan-mar", "*/3"),
        oneOf("*", "MON", "5-7", "*/2", "0,3")
      ].join(" ")
      const made = make(text, "+05:30")
      if (Result.isFailure(made)) continue
      const cron = Cron.parseUnsafe(text, "+05:30")
      const from = 1e12 + below(1e9) * 1000
      let expected: number | undefined
      try {
        expected = Cron.next(cron, from).getTime()
      } catch {
        // Effect gives up after 10,000 steps, which can be too few for rare dates.
        continue
      }
      assert.strictEqual(new Occurrences(made.success).after(from), expected, `${text} after ${from}`)
    }
  })
})

/** A day before the clocks change: by an hour, by half an hour, at midnight, and for good. */
const changes = [
  ["Europe/Berlin", "2027-03-27", "2026-10-24"],
  ["America/New_York", "2027-03-13", "2026-10-31"],
  ["Australia/Lord_Howe", "2026-10-03", "2027-04-03"],
  ["Africa/Cairo", "2027-04-29", "2026-10-29"],
  ["America/Havana", "2027-03-13", "2026-10-31"],
  ["Atlantic/Azores", "2027-03-27", "2026-10-24"],
  ["Antarctica/Casey", "2020-10-03", "2023-03-08"]
] as const

describe("when the clocks change, a schedule", () => {
  it.each(changes)(
    "with the hour * goes on, and one with fixed hours has each time once a day: %s",
    (zone, ...days) => {
      const dateOf = new Intl.DateTimeFormat("en", { timeZone: zone, dateStyle: "short" })
      for (const day of days) {
        const from = Date.parse(`${day}T00:00Z`)
        const frequent = occurrencesOf("*/10 * * * *", zone)
        for (let at = from; at < from + 3 * 86_400_000; at += 600_000) {
          assert.strictEqual(
            frequent.after(at),
            at + 600_000
          )
        }
        for (let minute = 0; minute < 1440; minute += 15) {
          const daily = occurrencesOf(`${minute % 60} ${Math.floor(minute / 60)} * * *`, zone)
          const found = daily.between(from, from + 4 * 86_400_000, 9).map((at) => dateOf.format(at))
          assert.strictEqual(new Set(found).size, found.length, `${day} ${minute}: ${found.join(" ")}`)
          assert.includeMembers(found, [1, 2, 3].map((days) => dateOf.format(from + days * 86_400_000)))
        }
      }
    }
  )

  it("with every hour in its list goes on, too", () => {
    for (const schedule of ["0 * * * *", "0 0-23 * * *", "0 */1 * * *", "@hourly"]) {
      assert.deepStrictEqual(
        between(occurrencesOf(schedule, "Europe/Berlin"), "2026-10-24T22:30Z", "2026-10-25T02:30Z", 9),
        ["2026-10-24T23:00", "2026-10-25T00:00", "2026-10-25T01:00", "2026-10-25T02:00"]
      )
    }
  })

  it("keeps to the policy of a Cron", () => {
    const found = (["earlier", "later", "both"] as const).map((onDstOverlap) => {
      const cron = Cron.parseUnsafe("30 2 * * *", "Europe/Berlin", { onDstOverlap })
      return between(occurrencesOf(cron, undefined), "2026-10-24T12:00Z", "2026-10-25T12:00Z", 9)
    })
    assert.deepStrictEqual(found, [
      ["2026-10-25T00:30"],
      ["2026-10-25T01:30"],
      ["2026-10-25T00:30", "2026-10-25T01:30"]
    ])
  })
})

describe("the names of crontab(5)", () => {
  it("are stored as expressions, which earlier versions understand", () => {
    const stored = ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", " @Daily "].map((
      name
    ) => Result.getOrThrow(make(name, undefined)).schedule)
    assert.deepStrictEqual(stored, [
      "0 0 1 1 *",
      "0 0 1 1 *",
      "0 0 1 * *",
      "0 0 * * 0",
      "0 0 * * *",
      "0 0 * * *",
      "0 * * * *",
      "0 0 * * *"
    ])
  })
})

describe("a schedule that is refused", () => {
  it("is named in the error", () => {
    const problemOf = (...given: Parameters<typeof make>) => Result.getFailure(make(...given))
    for (
      const [schedule, zone, problem] of [
        ["every day", undefined, "the schedule \"every day\" is not a cron expression"],
        ["0 3 * * *", "Berlin", "there is no time zone \"Berlin\""],
        [Cron.parseUnsafe("0 3 * * *", "UTC"), "UTC", "the Cron has a time zone already"],
        [undefined as unknown as string, undefined, "a schedule is a Cron or text"],
        [
          "0 0 31 2 *",
          undefined,
          "the schedule \"0 0 31 2 *\" would never run, because none of its months has such a day"
        ],
        [
          Cron.make({ minutes: [0], hours: [0], days: [31], months: [4, 6], weekdays: [] }),
          undefined,
          "would never run"
        ],
        ["@reboot", undefined, "no start of a machine"],
        ["@every 5m", undefined, "*/5 * * * *"],
        ["@dayly", undefined, "@daily"],
        ["CRON_TZ=Europe/Berlin 0 3 * * *", undefined, "give the time zone as an option"],
        ["0 3 * *", undefined, "fewer than 5 fields"],
        ["0 0 3 * * ? 2027", undefined, "no year"],
        ["H 3 * * *", undefined, "random"],
        ["0 3 ? * *", undefined, "write * instead of ?"],
        ["0 0 L * *", undefined, "L, W and # are not supported"],
        ["0 0 * * fri#2", undefined, "L, W and # are not supported"],
        ["0 22-2 * * *", undefined, "the range 22-2 ends before it begins"],
        ["0 3 * * sat-mon", undefined, "the range sat-mon ends before it begins"]
      ] as const
    ) {
      const found = problemOf(schedule, zone)
      assert.include(found._tag === "Some" ? found.value : "", problem)
    }
  })
})
