/** Measures durable puts through an HTTP gateway. Both systems get the same client, keys and values. */
import { Agent, request } from 'node:http';
import { text } from 'node:stream/consumers';

export const CONNECTIONS = 64;
const KEY_COUNT = 1000;
const VALUE = 'x'.repeat(256);

export type HttpPut = (key: string) => readonly [method: string, url: string, body: unknown];

export const putInConcord =
  (url: string): HttpPut =>
  (key) => ['PUT', `${url}/v1/keys/${key}?durability=quorum`, VALUE];

export const putInEtcd = (address: string): HttpPut => {
  const value = btoa(VALUE);
  return (key) => ['POST', `http://${address}/v3/kv/put`, { key: btoa(key), value }];
};

/** Returns the puts per second. @throws Error if a put fails */
export async function measureHttpPuts(put: HttpPut, duration_ms: number): Promise<number> {
  const agent = new Agent({ keepAlive: true });
  let count = 0;
  const send = () =>
    new Promise((resolve, reject) => {
      const [method, url, body] = put(`key-${count++ % KEY_COUNT}`);
      request(url, { method, agent, headers: { 'content-type': 'application/json' } }, (response) => {
        if (response.statusCode === 200) response.resume().on('end', resolve);
        else text(response).then((reason) => reject(new Error(`${url} failed: ${reason}`)), reject);
      })
        .on('error', reject)
        .end(JSON.stringify(body));
    });
  // The first puts are not measured, because they open the connections.
  await Promise.all(Array.from({ length: CONNECTIONS }, send));
  const startedAt = performance.now();
  const repeat = async () => {
    while (performance.now() - startedAt < duration_ms) await send();
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, repeat));
  const perSecond = ((count - CONNECTIONS) * 1000) / (performance.now() - startedAt);
  agent.destroy();
  return perSecond;
}
