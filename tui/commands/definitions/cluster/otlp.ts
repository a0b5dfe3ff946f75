/** Converts a trace to OpenTelemetry (OTLP) JSON. Each node is a service, and the command is the root span. */
import type { TraceReport } from '../../../../protocol/client/types.js';
import { describeWait, TRACE_CLIENT } from '../../../../protocol/schema/latency-breakdown.js';

const TRACE_ID_BYTES = 16;
const SPAN_ID_BYTES = 8;

const SPAN_KIND_INTERNAL = 1;
const SPAN_KIND_CLIENT = 3;

export interface OtlpEnvironment {
  /** When the trace ended, in ms since the Unix epoch. */
  readonly ended_at: number;
  randomHex(bytes: number): string;
}

/** Returns one OTLP document, which forms one line in the file format of OpenTelemetry collectors. */
export function toOtlp(command: string, { spans }: TraceReport, { ended_at, randomHex }: OtlpEnvironment): object {
  const traceId = randomHex(TRACE_ID_BYTES);
  const rootId = randomHex(SPAN_ID_BYTES);
  const duration_us = Math.max(0, ...spans.filter(({ waited }) => waited).map(({ at_us, us }) => at_us + us));
  const start_us = BigInt(Math.round(ended_at)) * 1000n - BigInt(duration_us);
  const toUnixNanos = (us: number) => String((start_us + BigInt(us)) * 1000n);
  const toSpanTimes = (at_us: number, us: number) => ({
    startTimeUnixNano: toUnixNanos(at_us),
    endTimeUnixNano: toUnixNanos(at_us + us),
  });
  const rootSpan = { traceId, spanId: rootId, name: command, kind: SPAN_KIND_INTERNAL, ...toSpanTimes(0, duration_us) };
  const childSpansOf = (where: string) =>
    spans
      .filter((span) => span.where === where)
      .map(({ what, where: location, who, at_us, us, waited }) => ({
        traceId,
        spanId: randomHex(SPAN_ID_BYTES),
        parentSpanId: rootId,
        name: describeWait({ what, where: location, who: who ?? '' }),
        kind: what === 'way' ? SPAN_KIND_CLIENT : SPAN_KIND_INTERNAL,
        ...toSpanTimes(at_us, us),
        attributes: [
          { key: 'concord.what', value: { stringValue: what } },
          { key: 'concord.waited', value: { boolValue: waited } },
        ],
      }));
  return {
    resourceSpans: [...new Set([TRACE_CLIENT, ...spans.map(({ where }) => where)])].map((where) => ({
      resource: { attributes: [{ key: 'service.name', value: { stringValue: `concord ${where}` } }] },
      scopeSpans: [
        { scope: { name: 'concord' }, spans: [...(where === TRACE_CLIENT ? [rootSpan] : []), ...childSpansOf(where)] },
      ],
    })),
  };
}
