/** The parts of `@opentelemetry/api` that the library uses. They are declared here, so that it needs no dependency. */

import { describeValue, throwInvalid } from './arguments.js';

export type SpanAttributes = Record<string, string | number>;

export interface TelemetrySpan {
  setAttributes(attributes: SpanAttributes): unknown;
  setStatus(status: { code: number; message?: string }): unknown;
  recordException(exception: Error): unknown;
  end(): void;
}

export interface SpanOptions {
  kind?: number;
  attributes?: object;
  links?: { context: object }[];
  startTime?: unknown;
}

export interface TelemetryApi {
  readonly ROOT_CONTEXT: object;
  readonly context: {
    active(): object;
    with(context: object, run: () => unknown): unknown;
  };
  readonly propagation: {
    inject(context: object, carrier: object): void;
    extract(context: object, carrier: object): object;
  };
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options?: SpanOptions, context?: object): TelemetrySpan };
    getSpanContext(context: object): object | undefined;
    setSpan(context: object, span: object): object;
  };
}

/** @throws ConcordError INVALID */
export function checkTelemetry(value: unknown): TelemetryApi | undefined {
  if (value === undefined || value === null) return undefined;
  const { ROOT_CONTEXT, context, propagation, trace } = value as Partial<TelemetryApi>;
  const methods = [context?.with, propagation?.inject, trace?.getTracer];
  if (ROOT_CONTEXT !== undefined && methods.every((method) => typeof method === 'function'))
    return value as TelemetryApi;
  return throwInvalid(
    `\`telemetry\` must be the module from \`import * as api from '@opentelemetry/api'\`, got ${describeValue(value)}`,
  );
}
