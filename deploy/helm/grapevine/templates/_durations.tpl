{{- /*
Converts a duration to whole seconds, rounding up. It accepts the forms of src/config/quantity.ts, such as 90s or 1h30m.
Takes a list: the name of the value, the value, and the milliseconds that a plain number counts.
*/ -}}
{{- define "grapevine.seconds" -}}
{{- $name := index . 0 }}
{{- $value := index . 1 }}
{{- /* Numbers in a values file are floats, which would print as 1.2e+06. */}}
{{- $text := kindIs "float64" $value | ternary (printf "%f" (float64 $value)) (toString $value) | trim }}
{{- $number := `\d+(\.\d+)?` }}
{{- $term := printf `%s\s*[A-Za-z]+\s*` $number }}
{{- $error := printf "%s must be a number or a duration such as 90s, 10m or 1h30m, got %q" $name (toString $value) }}
{{- $ms := 0.0 }}
{{- if regexMatch (printf "^%s$" $number) $text }}
  {{- $ms = mulf $text (index . 2) }}
{{- else if regexMatch (printf "^(%s)+$" $term) $text }}
  {{- $units := dict "ms|msecs?|milliseconds?" 1 "s|secs?|seconds?" 1000 "m|mins?|minutes?" 60000 "h|hrs?|hours?" 3600000 "d|days?" 86400000 "w|weeks?" 604800000 }}
  {{- range $part := regexFindAll $term $text -1 }}
    {{- $suffix := regexFind "[A-Za-z]+" $part }}
    {{- $factor := 0 }}
    {{- range $pattern, $unitMs := $units }}
      {{- if regexMatch (printf "(?i)^(%s)$" $pattern) $suffix }}{{ $factor = $unitMs }}{{ end }}
    {{- end }}
    {{- /* 1M could be a minute or a month. */}}
    {{- if or (eq $factor 0) (eq $suffix "M") }}{{ fail $error }}{{ end }}
    {{- $ms = addf $ms (mulf (regexFind $number $part) $factor) }}
  {{- end }}
{{- else }}
  {{- fail $error }}
{{- end }}
{{- divf $ms 1000 | ceil | int64 }}
{{- end }}
