/**
 * An HTTP thumbnail service. It stores uploaded pictures in the cluster and creates a thumbnail of each in a background
 * job. You can run any number of instances, on any machines: `node example.mjs 127.0.0.1:7101 8080`.
 *
 *   PUT /img/NAME                     upload a picture; returns the id of its job
 *   GET /job/ID                       wait for the job's result
 *   GET /img/NAME, GET /thumb/NAME    download a picture or its thumbnail
 *   GET /                             list view counts and job counts
 */
import { createServer } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'concord';

const [nodes = '127.0.0.1:7101', port = '8080'] = process.argv.slice(2);
const cluster = await connect({ nodes: nodes.split(',') });
const thumbnails = cluster.queue('thumbnails');
const views = cluster.cache();

// Retain job results for an hour. The schedule adds one cleanup job per night, however many instances are running.
await thumbnails.settings({ keep_ms: 3_600_000 });
await thumbnails.schedule('nightly', { clean: true }, { cron: '0 3 * * *', timezone: 'Europe/Berlin' });

/** Handles one job. It is idempotent, because another instance retries the job if this process dies. */
async function work(job, task) {
  if (job.clean) return await clean();
  const picture = await buffer(cluster.files.get(job.path));
  for (let percent = 0; percent < 100; percent += 50) {
    await task.progress(percent);
    await sleep(10, undefined, { signal: task.signal });
  }
  const path = job.path.replace('img/', 'thumb/');
  await cluster.files.put(path, picture.subarray(0, 100), { contentType: 'image/png' });
  return { path };
}

/** Removes the thumbnails of deleted pictures. */
async function clean() {
  for await (const { path } of cluster.files.list('thumb/'))
    if ((await cluster.files.stat(path.replace('thumb/', 'img/'))) === undefined) await cluster.files.remove(path);
}

/** Request handlers, by HTTP method and first path segment. */
const routes = {
  async 'PUT img'(request, response, path) {
    const { size } = await cluster.files.put(path, request, { contentType: request.headers['content-type'] ?? '' });
    // Uploads to one path can differ, so they are not deduplicated. The message group runs their jobs in order.
    const { id } = await thumbnails.produce({ path }, { group: path });
    sendJson(response, 201, { size, job: id });
  },
  'GET img': send,
  'GET thumb': send,
  async 'GET job'(_request, response, path) {
    const report = await thumbnails.result(Number(path.split('/')[1]), { wait_ms: 20_000 });
    sendJson(response, report === undefined ? 404 : 200, report ?? { error: 'no status is available for this job' });
  },
  async 'GET '(_request, response) {
    const pictures = [];
    for await (const key of views.keys('views:')) pictures.push({ path: key.slice(6), views: await views.get(key) });
    sendJson(response, 200, { pictures, jobs: await thumbnails.counts() });
  },
};

async function send(_request, response, path) {
  const file = await cluster.files.stat(path);
  if (file === undefined) return sendJson(response, 404, { error: `file not found: ${path}` });
  await views.update(`views:${path}`, (n = 0) => n + 1);
  response.writeHead(200, { 'content-type': file.contentType || 'application/octet-stream' });
  await pipeline(cluster.files.get(path, { version: file.version }), response);
}

function sendJson(response, status, body) {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

const server = createServer(async (request, response) => {
  const path = decodeURIComponent(new URL(request.url, 'http://localhost').pathname).slice(1);
  const route = routes[`${request.method} ${path.split('/')[0]}`];
  try {
    if (route === undefined) sendJson(response, 404, { error: 'no such route' });
    else await route(request, response, path);
  } catch (error) {
    if (response.headersSent) response.destroy();
    else sendJson(response, error.definite ? 400 : 503, { error: error.message, hint: error.hint });
  }
});
server.listen(Number(port), '127.0.0.1', () => console.log(`http://127.0.0.1:${server.address().port}`));

// Graceful shutdown: work() resolves after SIGTERM or SIGINT, when the jobs in flight have finished.
await thumbnails.work(work, { concurrency: 4 });
server.close();
await cluster.close();
