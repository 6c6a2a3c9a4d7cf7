/**
 * Checks that the dashboard and the alert rules use only metrics and labels that servers export.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Yaml from "effect/encoding/Yaml"
import * as Result from "effect/Result"
import { spawnSync } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { catalogue } from "../src/server/metrics/Catalogue.ts"
import { describeWith } from "./tools/describeWith.ts"

const read = (path: string): string => readFileSync(join(import.meta.dirname, "..", path), "utf8")

/** All exported series with their labels. Prometheus adds the labels `job` and `instance`. */
const series: ReadonlyMap<string, ReadonlyArray<string>> = new Map(
  catalogue.flatMap(({ labels, name, type }): ReadonlyArray<readonly [string, ReadonlyArray<string>]> => {
    const known = ["job", "instance", ...labels]
    return type === "histogram"
      ? [[`${name}_bucket`, [...known, "le"]], [`${name}_sum`, known], [`${name}_count`, known]]
      : [[name, known]]
  })
)

/** Returns the metrics and labels in a query that no server exports. */
const problemsOf = (query: string): ReadonlyArray<string> =>
  [...query.matchAll(/\b((?:titan|process|nodejs)_\w+)(?:\{([^}]*)\})?/g)].flatMap(([, name = "", matchers = ""]) => {
    const labels = series.get(name)
    if (labels === undefined) return [`${name} is not a metric`]
    return [...matchers.matchAll(/(\w+)\s*(?:=~|!~|!=|=)/g)].flatMap(([, label = ""]) =>
      labels.includes(label) ? [] : [`${name} has no label ${label}`]
    )
  })

interface Panel {
  readonly id: number
  readonly type: string
  readonly title: string
  readonly targets?: ReadonlyArray<{ readonly expr: string }>
}

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly labels: { readonly severity: string }
  readonly annotations: { readonly summary: string; readonly action: string }
}

describe("ops/grafana/titan.json", () => {
  it("has panels that use only existing metrics", () => {
    const { panels }: { readonly panels: ReadonlyArray<Panel> } = JSON.parse(read("ops/grafana/titan.json"))
    const shown = panels.filter(({ type }) => type !== "row")
    assert.isAbove(shown.length, 15)
    assert.strictEqual(new Set(panels.map(({ id }) => id)).size, panels.length)
    for (const { targets = [], title } of shown) {
      assert.isNotEmpty(targets, title)
      assert.deepStrictEqual(targets.flatMap(({ expr }) => problemsOf(expr)), [], title)
    }
  })

  it("shows the backlogs and failures of consumers", () => {
    for (const name of ["backlog_events", "backlog_bytes", "backlog_max_bytes", "failures"]) {
      assert.include(read("ops/grafana/titan.json"), `titan_consumer_${name}{`)
    }
  })
})

describe("ops/prometheus/alerts.yaml", () => {
  it("has rules that use only existing metrics and say what to do", () => {
    const parsed = Result.getOrThrow(Yaml.parse(read("ops/prometheus/alerts.yaml"))) as {
      readonly groups: ReadonlyArray<{ readonly rules: ReadonlyArray<Rule> }>
    }
    const rules = parsed.groups.flatMap((group) => group.rules)
    assert.isAbove(rules.length, 10)
    for (const { alert, annotations, expr, labels } of rules) {
      assert.deepStrictEqual(problemsOf(expr), [], alert)
      assert.include(["warning", "critical"], labels.severity, alert)
      assert.isAbove(annotations.action.length, 40, alert)
      assert.isNotEmpty(annotations.summary, alert)
    }
  })
})

describeWith(["promtool"], "according to promtool", () => {
  it.for(["alerts.yaml", "alertsOverTime.yaml"])(
    "the alert rules fire when they should: %s",
    { tags: "long/tools" },
    (name) => {
      const args = ["test", "rules", join(import.meta.dirname, "ops", name)]
      // With Go's default, promtool spends almost half of its time on collecting garbage.
      const { stderr, stdout } = spawnSync("promtool", args, { encoding: "utf8", env: { ...process.env, GOGC: "800" } })
      assert.notInclude(stdout + stderr, "FAILED")
      assert.include(stdout, "SUCCESS", stderr)
    }
  )
})

it("a query with an unknown metric or label is reported", () => {
  assert.deepStrictEqual(problemsOf(`rate(titan_raft_term{job="x"}[1m]) / titan_raft_trem`), [
    "titan_raft_trem is not a metric"
  ])
  assert.deepStrictEqual(problemsOf(`titan_raft_term{node="n1"}`), ["titan_raft_term has no label node"])
  assert.deepStrictEqual(problemsOf("titan_wal_write_bytes"), ["titan_wal_write_bytes is not a metric"])
})
