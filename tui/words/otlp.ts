/** A trace in the JSON form of OTLP, the protocol of OpenTelemetry: each node is a service, and the command is the parent of all that was done for it. */
import type { TraceReport } from '../../protocol/client/types.js';
import { describeWait, TRACE_CLIENT } from '../../protocol/waits.js';

/** Bytes of the ids that OTLP wants. */
const TRACE_BYTES = 16;
const SPAN_BYTES = 8;

/** Kinds of spans there: what goes on inside of a program, and a request to another one. */
const INTERNAL = 1;
const REQUEST = 3;

export interface OtlpWorld {
  /** When the trace ended, ms since 1970. */
  readonly ended_at: number;
  /** So many random bytes in hex. */
  id(bytes: number): string;
}

/** One document: a line of a file as collectors write and read them. */
export function otlpOf(command: string, { spans }: TraceReport, { ended_at, id }: OtlpWorld): object {
  const traceId = id(TRACE_BYTES);
  const root = id(SPAN_BYTES);
  const last_us = Math.max(0, ...spans.filter(({ waited }) => waited).map(({ at_us, us }) => at_us + us));
  const began_us = BigInt(Math.round(ended_at)) * 1000n - BigInt(last_us);
  const nanoseconds = (us: number) => String((began_us + BigInt(us)) * 1000n);
  const times = (at_us: number, us: number) => ({
    startTimeUnixNano: nanoseconds(at_us),
    endTimeUnixNano: nanoseconds(at_us + us),
  });
  const whole = { traceId, spanId: root, name: command, kind: INTERNAL, ...times(0, last_us) };
  const parts = (where: string) =>
    spans
      .filter((span) => span.where === where)
      .map(({ what, where: at, who, at_us, us, waited }) => ({
        traceId,
        spanId: id(SPAN_BYTES),
        parentSpanId: root,
        name: describeWait({ what, where: at, who: who ?? '' }),
        kind: what === 'way' ? REQUEST : INTERNAL,
        ...times(at_us, us),
        attributes: [
          { key: 'concord.what', value: { stringValue: what } },
          { key: 'concord.waited', value: { boolValue: waited } },
        ],
      }));
  return {
    resourceSpans: [...new Set([TRACE_CLIENT, ...spans.map(({ where }) => where)])].map((where) => ({
      resource: { attributes: [{ key: 'service.name', value: { stringValue: `concord ${where}` } }] },
      scopeSpans: [
        { scope: { name: 'concord' }, spans: [...(where === TRACE_CLIENT ? [whole] : []), ...parts(where)] },
      ],
    })),
  };
}
