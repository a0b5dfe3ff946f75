/** All routes that need a client, by their section in Swagger UI. */
import { FILE_ROUTES } from './file-routes.js';
import { JOB_LISTING_ROUTE } from './job-listing-route.js';
import { JOB_ROUTES } from './job-routes.js';
import { KEY_LISTING_ROUTE } from './key-listing-route.js';
import { KEY_ROUTES } from './key-routes.js';
import { LOCK_ROUTES } from './lock-routes.js';
import { QUEUE_ROUTES } from './queue-routes.js';
import { SCHEDULE_ROUTES } from './schedule-routes.js';
import { STATUS_ROUTE } from './status-route.js';
import { WHY_ROUTES } from './why-routes.js';
import { WORKER_ROUTES } from './worker-routes.js';

export const ROUTES_BY_TAG = {
  Jobs: JOB_ROUTES,
  Workers: WORKER_ROUTES,
  Queues: [JOB_LISTING_ROUTE, ...QUEUE_ROUTES, ...WHY_ROUTES],
  Schedules: SCHEDULE_ROUTES,
  Locks: LOCK_ROUTES,
  Cache: [KEY_LISTING_ROUTE, ...KEY_ROUTES],
  Files: FILE_ROUTES,
  Cluster: [STATUS_ROUTE],
};
