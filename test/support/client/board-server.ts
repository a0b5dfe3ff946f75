/** Serves Bull Board on a loopback port, and calls its HTTP API. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createBullBoard } from '@bull-board/api';
import type { BaseAdapter } from '@bull-board/api/baseAdapter';
import type { AppJob, AppQueue, JobFlow } from '@bull-board/api/typings/app';
import { ExpressAdapter } from '@bull-board/express';
import { expect } from 'chai';
import express from 'express';

export type BoardServer = Awaited<ReturnType<typeof startBoardServer>>;

export async function startBoardServer() {
  const serverAdapter = new ExpressAdapter();
  const { addQueue } = createBullBoard({ queues: [], serverAdapter, options: { validateResponses: true } });
  const server = express().use(serverAdapter.getRouter()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  /** `path` follows `/api/queues`. */
  async function send(method: string, path: string, body?: object): Promise<{ status: number; text: string }> {
    const response = await fetch(`${url}/api/queues${path}`, {
      method,
      ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
    });
    return { status: response.status, text: await response.text() };
  }

  /** Like `send`, for a request that must succeed. */
  async function call<T>(method: string, path: string, body?: object): Promise<T> {
    const { status, text } = await send(method, path, body);
    expect(status, `${method} ${path}: ${text}`).to.be.oneOf([200, 204]);
    return text && JSON.parse(text);
  }

  return {
    url,
    send,
    call,
    add: (adapter: BaseAdapter) => addQueue(adapter),
    job: (queue: string, id: unknown) => call<{ job: AppJob; status: string }>('GET', `/${queue}/${id}`),
    flow: (queue: string, id: unknown, query = '') => call<JobFlow>('GET', `/${queue}/${id}/flow${query}`),
    async page(queue: string, status = 'latest', page = 1): Promise<AppQueue> {
      const query = `?activeQueue=${queue}&status=${status}&page=${page}&jobsPerPage=10`;
      const { queues } = await call<{ queues: AppQueue[] }>('GET', query);
      return queues.find(({ name }) => name === queue) as AppQueue;
    },
    async [Symbol.asyncDispose](): Promise<void> {
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}
