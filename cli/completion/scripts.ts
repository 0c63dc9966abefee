/** Each script passes the words of the line to this hidden argument, so that the executable finds all candidates. */
const QUERY = "__complete";

/** The completion script for each shell. All of them complete file names if there is no candidate. */
export const COMPLETION_SCRIPTS = {
  bash: `# bash completion for dcos-net: source it, or store it in /etc/bash_completion.d
_dcos_net() {
  mapfile -t COMPREPLY < <("\${COMP_WORDS[0]}" ${QUERY} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null </dev/null | cut -f 1)
}
complete -o default -F _dcos_net dcos-net`,
  zsh: `#compdef dcos-net
# zsh completion for dcos-net: store it as _dcos-net in a directory of $fpath, or source it
_dcos_net() {
  local line
  local -a candidates
  for line in \${(f)"$("\${words[1]}" ${QUERY} "\${(@)words[2,CURRENT]}" 2>/dev/null </dev/null)"}; do
    candidates+=("\${\${line//:/\\\\:}/$'\\t'/:}")
  done
  _describe 'dcos-net' candidates || _files
}
# compinit loads this file as the function _dcos-net, and calls it for the first completion.
if [[ $funcstack[1] == _dcos-net ]]; then _dcos_net; else compdef _dcos_net dcos-net; fi`,
  fish: `# fish completion for dcos-net: store it as dcos-net.fish in ~/.config/fish/completions, or source it
function __dcos_net_candidates
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  command $words[1] ${QUERY} $words[2..] "$current" 2>/dev/null </dev/null | string match -er .
  or __fish_complete_path "$current"
end
complete -c dcos-net -f -a '(__dcos_net_candidates)'`,
} as const;
