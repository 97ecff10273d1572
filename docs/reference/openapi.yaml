openapi: 3.1.0
info:
  title: LedgerMQ jobs over HTTP
  version: '1'
  description: Adds, looks up and removes jobs at the client port of any broker. docs/guide/http.md teaches it.
servers:
  - url: http://localhost:7460
security:
  - {}
  - basic: []
paths:
  /v1/queues/{queue}/jobs:
    parameters:
      - $ref: '#/components/parameters/queue'
      - $ref: '#/components/parameters/group'
    post:
      operationId: addJob
      summary: Add a job
      parameters:
        - { name: tag, in: query, schema: { type: string }, description: Selects the handler. }
        - { name: orderingKey, in: query, schema: { type: string }, description: The key for order and fairness. }
        - { name: priority, in: query, schema: { type: integer, minimum: 0 }, description: For a queue with priorities. A higher one runs first. }
        - { name: delayMs, in: query, schema: { $ref: '#/components/schemas/Duration' } }
        - { name: delayTimeLevel, in: query, schema: { type: integer, minimum: 0 } }
        - { name: deliverAt, in: query, schema: { $ref: '#/components/schemas/Time' } }
        - { name: ttlMs, in: query, schema: { $ref: '#/components/schemas/Duration' } }
        - { name: expiresAt, in: query, schema: { $ref: '#/components/schemas/Time' } }
        - { name: dedupKey, in: query, schema: { type: string }, description: The same as Idempotency-Key. }
        - { name: dedupWindowMs, in: query, schema: { $ref: '#/components/schemas/Duration' } }
        - { name: dedupUntil, in: query, schema: { enum: [started, finished] }, description: Makes the key follow its job. }
        - { name: dedupUntilFinishedBy, in: query, schema: { type: string }, description: The key is also free once this group has finished its job. }
        - { name: keepResult, in: query, schema: { oneOf: [{ type: boolean }, { type: string, enum: [state] }] }, description: 'Stores what the handler returns, or with `state` only how the job has ended.' }
        - { name: Idempotency-Key, in: header, schema: { type: string }, description: 'Of the jobs with one key, one is stored in each window, by default five minutes.' }
        - { name: traceparent, in: header, schema: { type: string }, description: W3C Trace Context. }
        - $ref: '#/components/parameters/prefer'
      requestBody:
        description: The body of the job, of up to 4 MiB.
        content:
          '*/*': {}
      responses:
        '200':
          description: The job is a duplicate, or the request has waited and the job has ended.
          headers: &location
            Location: { schema: { type: string }, description: 'The job, relative to the URL of the request.' }
          content: &added
            application/json: { schema: { $ref: '#/components/schemas/AddedJob' } }
        '201': { description: A majority of the replicas has the job., headers: *location, content: *added }
        '202': { description: 'The job is stored, and has not ended within the wait.', headers: *location, content: *added }
        default: { $ref: '#/components/responses/Problem' }
  /v1/queues/{queue}/jobs/{msgId}:
    parameters:
      - $ref: '#/components/parameters/queue'
      - $ref: '#/components/parameters/group'
      - { name: msgId, in: path, required: true, schema: { type: string } }
    get:
      operationId: getJob
      summary: Look a job up
      parameters:
        - $ref: '#/components/parameters/prefer'
      responses:
        '200':
          description: The state of the job. After a wait, it has ended.
          content: &job
            application/json: { schema: { $ref: '#/components/schemas/Job' } }
        '202': { description: The job has not ended within the wait., content: *job }
        default: { $ref: '#/components/responses/Problem' }
    delete:
      operationId: removeJob
      summary: Remove a job
      parameters:
        - { name: force, in: query, schema: { type: boolean }, description: Also removes a job that runs. }
      responses:
        '204': { description: 'The job is removed, or was removed before.' }
        default: { $ref: '#/components/responses/Problem' }
components:
  securitySchemes:
    basic: { type: http, scheme: basic }
  parameters:
    queue: { name: queue, in: path, required: true, schema: { type: string } }
    group: { name: group, in: query, schema: { type: string }, description: 'The group of the workers. Default: the name of the queue.' }
    prefer: { name: Prefer, in: header, schema: { type: string }, example: wait=20, description: 'Seconds to wait for the job to end, at most 60.' }
  responses:
    Problem:
      description: 429 and 503 may be repeated after Retry-After. After 504, the job may be stored. Repeating does not help with the others.
      content:
        application/problem+json: { schema: { $ref: '#/components/schemas/Problem' } }
  schemas:
    Duration: { type: string, examples: ['1500', 90s, 5m], description: 'A number of ms, or a number with a unit.' }
    Time: { type: string, examples: ['2026-12-03T14:00:00Z'], description: 'A date with its zone, or seconds or ms since 1970.' }
    Job:
      type: object
      required: [msgId]
      properties: &state
        msgId: { type: string, pattern: '^[0-9A-F]{32}$' }
        state: { enum: [delayed, waiting, inProgress, retrying, finished, deadLetter, skipped, expired, removed, notRetained, unknown] }
        result: { description: What the handler has returned. }
        reason: { type: string, description: Why the job or its last attempt has failed. }
        progress: { description: The last value of setProgress(). }
        attempts: { type: integer }
        dueAtMs: { type: integer, description: From when the job can run. }
        waitsFor:
          type: object
          description: Set if the job waits for other jobs.
          required: [jobs, ended, next]
          properties:
            jobs: { type: integer, description: Number of jobs in its list. }
            remaining: { type: integer, description: Number of those that have not ended. Missing while the leader cannot tell. }
            ended: { type: integer, description: 'Number of jobs before `next` in the list. Later ones may have ended, too.' }
            next:
              type: object
              description: The first job that has not ended.
              properties: { topic: { type: string }, group: { type: string }, msgId: { type: string } }
        duplicate: { type: boolean, description: 'Only for POST. true: an earlier job has the key, and msgId is its id.' }
        waitError:
          type: object
          description: Only for POST. Why the request could not wait for the job that it has stored.
          properties: { code: { type: string }, detail: { type: string } }
    AddedJob: { type: object, required: [msgId, duplicate], properties: *state }
    Problem:
      type: object
      required: [status, code, detail]
      properties:
        status: { type: integer }
        code: { type: string, description: See errors.md. }
        detail: { type: string }
