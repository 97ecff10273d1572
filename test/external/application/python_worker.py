"""Runs the worker of the guide, and prints what it does. Argument: the guide's page."""
import json, re, sys, time, uuid

with open(sys.argv[1], encoding="utf-8") as page:
    guide = {"__name__": "guide", "print": lambda *_: None}
    exec(re.search(r"```python\n(.*?)```", page.read(), re.S)[1], guide)
post = guide["post"]


def note(**event):
    print(json.dumps(event), flush=True)


def noting_post(path, body="", **options):
    answer = post(path, body, **options)
    if "/finish" in path and answer is not None:
        note(confirmed=json.loads(body))
    return answer


def handle(job, report):
    data = json.loads(job["body"])
    if data.get("isBroken"):
        raise KeyError("no sound")
    words = guide["transcribe"](job, report)["words"]
    # Only SIGTERM or a removal ends this attempt.
    if data.get("isEndless") and "progress" not in job:
        note(holds=job["msgId"])
        while True:
            time.sleep(0.2)
            report(data["minutes"])
    return {"msgId": job["msgId"], "run": str(uuid.uuid4()), "attempt": job["attempt"], "words": words}


guide["post"] = noting_post
guide["work"](handle)
