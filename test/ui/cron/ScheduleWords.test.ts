/** Schedules in words. */
import { assert, describe, it } from "@effect/vitest"
import { inWords } from "../../../src/ui/dashboard/cron/ScheduleWords.ts"

describe("inWords", () => {
  it("describes usual schedules", () => {
    const expected: Readonly<Record<string, string>> = {
      "* * * * *": "every minute",
      "*/1 * * * *": "every minute",
      "*/15 * * * *": "every 15 minutes",
      "0,30 * * * *": "every 30 minutes",
      "*/15 9-17 * * MON-FRI": "every 15 minutes from 09:00 to 17:59, Monday to Friday",
      "0 * * * *": "every hour",
      "5 * * * *": "every hour at minute 05",
      "0 */6 * * *": "every 6 hours",
      "0 0-23 * * *": "every hour",
      "0 3 * 1-12 1": "at 03:00, Monday",
      "0 3 * * *": "daily at 03:00",
      "30 8,12 * * *": "daily at 08:30 and 12:30",
      "0 3 * * 1-5": "at 03:00, Monday to Friday",
      "0 3 * * 0": "at 03:00, Sunday",
      "0 3 * * 7": "at 03:00, Sunday",
      "0 3 * * sat,sun": "at 03:00, Sunday and Saturday",
      "0 0 1 * *": "at 00:00, on day 1 of each month",
      "0 0 1 1 *": "at 00:00, on 1 January",
      "0 0 * 6-8 *": "at 00:00, each day in June, July and August",
      "*/20 * * * * *": "every 20 seconds",
      "* * * * * *": "every second",
      "0 0 3 * * *": "daily at 03:00"
    }
    assert.deepStrictEqual(
      Object.fromEntries(Object.keys(expected).map((schedule) => [schedule, inWords(schedule)])),
      expected
    )
  })

  it("says nothing about a schedule that it could describe wrongly", () => {
    const unusual = [
      "0 3 1 * 1",
      "*/7 * * * *",
      "*/15 9,14 * * *",
      "1 2 3",
      "30 0 3 * * *",
      "*/20 5 * * * *",
      "*/5 1-23/2 * * *",
      "text that is no schedule"
    ]
    assert.deepStrictEqual(unusual.map(inWords), unusual.map(() => undefined))
  })
})
