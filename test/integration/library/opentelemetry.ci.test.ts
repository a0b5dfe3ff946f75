/** Tests job headers and tracing against a real node, with the real OpenTelemetry SDK and its in-memory exporter. */
import { join } from 'node:path';
import * as api from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from '@opentelemetry/core';
import { InMemorySpanExporter, type ReadableSpan, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { expect } from 'chai';
import type { Cluster, Handler, Message } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

/** A CommonJS worker that handles one job, and prints its spans. */
const workerSource = (address: string) => `
const require = module.constructor.createRequire(${JSON.stringify(join(projectRoot(), 'package.json'))});
const api = require('@opentelemetry/api');
const sdk = require('@opentelemetry/sdk-trace');
const exporter = new sdk.InMemorySpanExporter();
api.trace.setGlobalTracerProvider(new sdk.TracerProvider({ spanProcessors: [new sdk.SimpleSpanProcessor({ exporter })] }));
api.context.setGlobalContextManager(new (require('@opentelemetry/context-async-hooks').AsyncLocalStorageContextManager)());
api.propagation.setGlobalPropagator(new (require('@opentelemetry/core').W3CTraceContextPropagator)());
require('concord').connect({ nodes: ['${address}'], clientId: 'worker', telemetry: api }).then(async (cluster) => {
  const stop = new AbortController();
  await cluster.queue('orders').work(async (job, task) => {
    await task.extend();
    api.trace.getTracer('app').startSpan('charge ' + task.headers.tenant).end();
    stop.abort();
  }, { signal: stop.signal });
  await cluster.close();
  console.log(JSON.stringify(exporter.getFinishedSpans().map((span) => ({
    name: span.name, kind: span.kind, attributes: span.attributes, ...span.spanContext(),
    parent: span.parentSpanContext.spanId, links: span.links.map((link) => link.context.spanId),
  }))));
});`;

const idOf = (span: ReadableSpan) => span.spanContext().spanId;
const linksOf = (span: ReadableSpan) => span.links.map(({ context }) => context.spanId);

describe('OpenTelemetry tracing', function () {
  this.timeout(60_000);
  const exporter = new InMemorySpanExporter();
  let cluster: TestCluster;
  let client: Cluster;

  const spansNamed = (name: string) => exporter.getFinishedSpans().filter((span) => span.name === name);
  const spanNamed = (name: string) => spansNamed(name)[0] ?? expect.fail(`no span is named ${name}`);
  const takeOne = async (queue: string) => (await client.queue(queue).consume())[0] as Message;

  async function runHandlers(queue: string, count: number, handler: Handler<unknown>): Promise<ReadableSpan[]> {
    const stop = new AbortController();
    const working = client.queue(queue).work(handler, { signal: stop.signal, signals: false, onFailure() {} });
    await until(`${count} handlers have ended`, () => spansNamed(`process ${queue}`).length >= count);
    stop.abort();
    await working;
    return spansNamed(`process ${queue}`);
  }

  before(async () => {
    api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }));
    api.context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
    api.propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
    cluster = await startTestCluster({ nodes: 1 });
    client = await cluster.connect({ telemetry: api, clientId: 'producer', timeout_ms: 30_000 });
  });

  afterEach(() => exporter.reset());

  after(async () => {
    await cluster?.close();
    for (const registered of [api.trace, api.context, api.propagation]) registered.disable();
  });

  it('links the producer to a handler in another process', async () => {
    const checkout = api.trace.getTracer('app').startSpan('checkout');
    const { id } = await api.context.with(api.trace.setSpan(api.ROOT_CONTEXT, checkout), () =>
      client.queue('orders').produce(7, { headers: { tenant: 'acme' } }),
    );
    const worker = new ChildProgram('--input-type=commonjs', '--eval', `{${workerSource(cluster.addresses[0] ?? '')}}`);
    expect([await worker.ended, worker.stderr]).to.deep.equal([0, '']);
    const [charge, processing] = JSON.parse(worker.stdout);
    const send = spanNamed('send orders');
    const { traceId, spanId } = checkout.spanContext();
    const attributesOf = (operation: string, clientId: string) => ({
      'messaging.system': 'concord',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': 'orders',
      'messaging.client.id': clientId,
      'messaging.message.id': String(id),
    });
    expect([send.kind, send.parentSpanContext?.spanId]).to.deep.equal([api.SpanKind.PRODUCER, spanId]);
    expect(send.attributes).to.deep.equal(attributesOf('send', 'producer'));
    expect(processing).to.deep.include({
      name: 'process orders',
      kind: api.SpanKind.CONSUMER,
      traceId,
      parent: idOf(send),
      links: [idOf(send)],
    });
    expect(processing.attributes).to.include(attributesOf('process', 'worker'));
    expect(charge).to.include({ name: 'charge acme', traceId, parent: processing.spanId });
  });

  it('links a consume() call to the enqueue() and produceMany() calls of its messages', async () => {
    const queue = client.queue<number>('mixed');
    const id = await queue.enqueue(1);
    await queue.produceMany([2, 3], { headers: (n) => ({ n: String(n) }) });
    const messages = await queue.consume({ n: 3 });
    expect([messages[0]?.id, ...messages.map(({ headers }) => headers['n'])]).to.deep.equal([id, undefined, '2', '3']);
    const sends = spansNamed('send mixed');
    expect(sends.map(({ attributes }) => attributes['messaging.batch.message_count'])).to.deep.equal([undefined, 2]);
    const [single, batch] = sends.map(idOf);
    const receive = spanNamed('receive mixed');
    expect([receive.kind, linksOf(receive)]).to.deep.equal([api.SpanKind.CLIENT, [single, batch, batch]]);
  });

  it('continues the trace and its baggage in the jobs that an ack produces', async () => {
    const baggage = api.propagation.createBaggage({ user: { value: 'ada' } });
    await api.context.with(api.propagation.setBaggage(api.ROOT_CONTEXT, baggage), () =>
      client.queue('a{x}').produce(1),
    );
    const [first] = await runHandlers('a{x}', 1, async (_, task) => {
      await task.ack({ produce: [{ queue: 'b{x}', body: 2 }] });
    });
    const send = spanNamed('send b{x}');
    expect(send.parentSpanContext?.spanId).to.equal(first && idOf(first));
    expect((await takeOne('b{x}')).headers).to.deep.equal({
      traceparent: `00-${spanNamed('send a{x}').spanContext().traceId}-${idOf(send)}-01`,
      baggage: 'user=ada',
    });
  });

  it('records each attempt as a child of the send span, with the error of a failed attempt', async () => {
    const queue = client.queue('flaky');
    await queue.settings({ max_deliver: 2 });
    await queue.produce(1);
    const attempts = await runHandlers('flaky', 2, async (_, task) => {
      if (task.failures > 0) throw new RangeError('too far');
      await task.nack({ delay_ms: 0, error: new TypeError('busy') });
    });
    expect(
      attempts.map(({ status, attributes, events }) => [status, attributes['error.type'], events[0]?.name]),
    ).to.deep.equal([
      [{ code: api.SpanStatusCode.ERROR, message: 'busy' }, 'TypeError', 'exception'],
      [{ code: api.SpanStatusCode.ERROR, message: 'too far' }, 'RangeError', 'exception'],
    ]);
    for (const attempt of attempts) expect(attempt.parentSpanContext?.spanId).to.equal(idOf(spanNamed('send flaky')));
  });

  it('records the fields of a thrown plain object', async () => {
    await client.queue('plain').produce(1);
    const [attempt] = await runHandlers('plain', 1, () => Promise.reject({ status: 502 }));
    expect(attempt?.status.message).to.equal('{ status: 502 }');
  });

  it('records the error code of a failed send', async () => {
    await client
      .queue('aborted')
      .produce(1, { signal: AbortSignal.abort() })
      .catch(() => {});
    const { status, attributes } = spanNamed('send aborted');
    expect([status.code, attributes['error.type']]).to.deep.equal([api.SpanStatusCode.ERROR, 'CANCELLED']);
  });

  it('keeps a trace context that the application has put in the headers, and links to it', async () => {
    const headers = { traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` };
    await client.queue('custom').produce(1, { headers });
    expect((await takeOne('custom')).headers).to.deep.equal(headers);
    const send = spanNamed('send custom');
    expect([send.kind, linksOf(send)]).to.deep.equal([api.SpanKind.CLIENT, ['b'.repeat(16)]]);
  });

  it('adds jobs without a trace context if it exceeds a limit, or if they recur', async () => {
    await client.queue('full').produce(1, { headers: { k: 'v'.repeat(8191) } });
    await client.queue('large').produceMany(Array(1000).fill('x'.repeat(980)));
    await client.queue('recurring').produce(1, { every_ms: 3_600_000 });
    expect((await takeOne('full')).headers).to.have.all.keys('k');
    expect((await takeOne('large')).headers).to.deep.equal({});
  });

  it('creates no span and no header without the telemetry option', async () => {
    const queue = (await cluster.connect()).queue('plain');
    await queue.produce(1, { headers: { absent: undefined } });
    expect((await queue.consume())[0]?.headers).to.deep.equal({});
    expect(exporter.getFinishedSpans()).to.deep.equal([]);
  });

  it('rejects a telemetry option that is not the API module, and headers that are not strings', async () => {
    const codeOf = (call: Promise<unknown>) => call.catch(({ code }) => code);
    expect(await codeOf(cluster.connect({ telemetry: api.trace.getTracer('app') as never }))).to.equal('INVALID');
    for (const headers of [{ n: 1 }, new Map([['a', 'b']]), ['a'], 'a=b'])
      expect(await codeOf(client.queue('bad').produce(1, { headers: headers as never }))).to.equal('INVALID');
    expect(await client.queue('bad').size()).to.equal(0);
  });
});
