-- Makes wrk post its argument, and end with a line of JSON for wrk.ts.
function init(args)
  wrk.method = 'POST'
  wrk.body = args[1]
end

function done(summary)
  local errors = 0
  for _, count in pairs(summary.errors) do errors = errors + count end
  print(string.format('{"requests":%d,"seconds":%f,"errors":%d}', summary.requests, summary.duration / 1e6, errors))
end
