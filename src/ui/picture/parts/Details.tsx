/** The selected event: what the server did, received and sent, and its state at that moment. */
import type { VNode } from "preact"
import type { RecordedMessage } from "../../../testing/picture/Recording.ts"
import type { Position } from "../model/Position.ts"
import { eventAt, receivedBy, roleName, type Run, termAt, valueAt } from "../model/Run.ts"
import { moment, sentence } from "../model/Words.ts"
import { State } from "./State.tsx"
import type { SetPosition } from "./usePosition.ts"

type Select = (event: number) => void

const outcomes = {
  Done: "answered",
  NotApplied: "refused, and not applied",
  Unknown: "outcome unknown to the client",
  Open: "not answered"
} as const

const fates: { readonly [fate: string]: string } = {
  Delivered: "",
  UnderWay: "still on the way at the end",
  Lost: "lost on the way",
  Cut: "lost, because the link was cut",
  Down: "lost, because the server was down"
}

const roles: { readonly [role: string]: string } = {
  Follower: "follower",
  PreCandidate: "asks whether it could win an election",
  Candidate: "candidate",
  Leader: "leader",
  Down: "down"
}

/** A message with a link to the event at its other end. */
const Message = (
  { message, onSelect, run, way }: {
    readonly run: Run
    readonly message: RecordedMessage
    readonly way: "from" | "to"
    readonly onSelect: Select
  }
): VNode => {
  const other = way === "from" ? message.sentBy : message.receivedBy
  const name = run.recording.nodes[message[way]] ?? "?"
  return (
    <li>
      <b>{message.kind}</b> {way} {name}
      {message.text !== "" && <span class="muted">: {message.text}</span>} {other === null
        ? <span class="fail">{fates[message.fate]}</span>
        : (
          <button type="button" class="link" onClick={() => onSelect(other)}>
            {way === "from" ? "see it sent" : "see it arrive"}
          </button>
        )}
    </li>
  )
}

const Messages = (
  { event, onSelect, run }: { readonly run: Run; readonly event: number; readonly onSelect: Select }
) => {
  const received = receivedBy(run, event)
  const sent = (run.sent.get(event) ?? []).flatMap((index) => run.recording.messages[index] ?? [])
  return (
    <>
      {received !== undefined && (
        <>
          <h3>Received</h3>
          <ul>
            <Message run={run} message={received} way="from" onSelect={onSelect} />
          </ul>
        </>
      )}
      {sent.length > 0 && (
        <>
          <h3>Sent</h3>
          <ul>
            {sent.map((message, i) => <Message key={i} run={run} message={message} way="to" onSelect={onSelect} />)}
          </ul>
        </>
      )}
    </>
  )
}

/**
 * Lists the faults that are active at the time of an event, because the diagram has little room to
 * describe them.
 */
const Faults = ({ event, run }: { readonly run: Run; readonly event: number }): VNode | null => {
  const { atMs, node } = eventAt(run, event)
  const found = run.recording.faults.filter(({ fromMs, nodes, toMs }) =>
    fromMs <= atMs && atMs <= toMs && (nodes.length === 0 || nodes.includes(node))
  )
  if (found.length === 0) return null
  return (
    <>
      <h3>Faults at this time</h3>
      <ul>
        {found.map(({ fromMs, text, toMs }) => (
          <li key={`${fromMs} ${text}`}>
            {text} <span class="muted">({moment(fromMs)} to {moment(toMs)})</span>
          </li>
        ))}
      </ul>
    </>
  )
}

const Call = ({ call, run, set }: { readonly run: Run; readonly call: number; readonly set: SetPosition }) => {
  const found = run.recording.calls[call]
  if (found === undefined) return null
  const { client, fromMs, outcome, result, text, toMs } = found
  return (
    <section class="panel">
      <h2>{client}: {text}</h2>
      <p class="muted">
        {moment(fromMs)}
        {toMs === null ? "" : ` to ${moment(toMs)}`}, {outcomes[outcome]}
      </p>
      {result !== null && <pre>{result}</pre>}
      <button type="button" onClick={() => set({ call: undefined })}>Back to the event</button>
    </section>
  )
}

interface Props {
  readonly run: Run
  readonly position: Position
  readonly onSelect: Select
  readonly set: SetPosition
}

export const Details = ({ onSelect, position, run, set }: Props): VNode => {
  const { call, event, explained } = position
  if (call !== undefined) return <Call run={run} call={call} set={set} />
  const { atMs, node, text } = eventAt(run, event)
  const role = roleName(valueAt(run, node, "role", event))
  return (
    <section class="panel">
      <h2>{sentence(run, event)}</h2>
      <p class="muted">
        {moment(atMs)}, term {termAt(run, node, event)}, {roles[role] ?? role}
      </p>
      <p class="step">{text}</p>
      {explained !== event && (
        <button type="button" onClick={() => set({ explained: event })}>Show what led to this</button>
      )}
      <Faults run={run} event={event} />
      <Messages run={run} event={event} onSelect={onSelect} />
      <State run={run} event={event} />
    </section>
  )
}
