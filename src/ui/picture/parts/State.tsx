/** The state of a server after an event, with the changes of that step marked. */
import type { VNode } from "preact"
import { useMemo, useState } from "preact/hooks"
import type { Json } from "../../../testing/picture/Recording.ts"
import { differences, foldUnchanged } from "../model/JsonLines.ts"
import { isMachine, machineOf } from "../model/Machine.ts"
import { eventAt, type Run } from "../model/Run.ts"

const format = (value: Json | undefined): string =>
  value === undefined || value === null ? "none" : typeof value === "string" ? value : JSON.stringify(value)

/** Shows the diff of two JSON values. Added lines begin with +, and removed lines with −. */
const Difference = (
  { after, before }: { readonly before: Json | undefined; readonly after: Json | undefined }
): VNode => {
  const [isWhole, showWhole] = useState(false)
  const lines = useMemo(() => differences(before, after), [before, after])
  return (
    <pre class="json">
      {(isWhole ? lines : foldUnchanged(lines)).map((line, i) =>
        "skipped" in line
          ? (
            <button key={i} type="button" class="link" onClick={() => showWhole(true)}>
              {line.skipped} unchanged lines
            </button>
          )
          : line.change === "Same"
          ? <span key={i}>{`  ${"  ".repeat(line.depth)}${line.text}`}</span>
          : line.change === "Added"
          ? <ins key={i}>{`+ ${"  ".repeat(line.depth)}${line.text}`}</ins>
          : <del key={i}>{`− ${"  ".repeat(line.depth)}${line.text}`}</del>
      )}
    </pre>
  )
}

const Changes = ({ event, run }: { readonly run: Run; readonly event: number }): VNode | null => {
  const { changes, node } = eventAt(run, event)
  const paths = Object.keys(changes).filter((path) => !isMachine(path))
  if (paths.length === 0) return null
  return (
    <>
      <h3>Changed in this step</h3>
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th scope="col">Value</th>
              <th scope="col">Before</th>
              <th scope="col">After</th>
            </tr>
          </thead>
          <tbody>
            {paths.map((path) => (
              <tr key={path}>
                <th scope="row">{path}</th>
                <td>{format(run.values.find(node, path, event - 1)?.value)}</td>
                <td>
                  <b>{format(changes[path])}</b>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </>
  )
}

/** The most log entries that are listed at first. */
const entriesMax = 20

const Values = ({ entries }: { readonly entries: ReadonlyArray<readonly [path: string, value: Json]> }): VNode => (
  <div class="scroll">
    <table>
      <tbody>
        {entries.map(([path, value]) => (
          <tr key={path}>
            <th scope="row">{path}</th>
            <td>{format(value)}</td>
          </tr>
        ))}
      </tbody>
    </table>
  </div>
)

export const State = ({ event, run }: { readonly run: Run; readonly event: number }): VNode => {
  const { node } = eventAt(run, event)
  const [isWhole, showWhole] = useState(false)
  const { entries, machine, machineBefore, plain } = useMemo(() => {
    const state = [...run.values.state(node, event)]
    const isEntry = (path: string): boolean => /^log\.\d+$/.test(path)
    return {
      machine: machineOf(new Map(state)),
      machineBefore: machineOf(run.values.state(node, event - 1)),
      plain: state.filter(([path]) => !isMachine(path) && !isEntry(path)),
      entries: state.filter(([path]) => isEntry(path)).toSorted(([a], [b]) => Number(b.slice(4)) - Number(a.slice(4)))
    }
  }, [run, node, event])
  return (
    <>
      <Changes run={run} event={event} />
      {machine !== undefined && (
        <>
          <h3>State machine</h3>
          <Difference before={machineBefore} after={machine} />
        </>
      )}
      <h3>Whole state after this step</h3>
      <Values entries={plain} />
      {entries.length > 0 && (
        <>
          <h3>Log, the latest entry first</h3>
          <Values entries={isWhole ? entries : entries.slice(0, entriesMax)} />
          {!isWhole && entries.length > entriesMax && (
            <button type="button" onClick={() => showWhole(true)}>Show all {entries.length} entries</button>
          )}
        </>
      )}
    </>
  )
}
