# Rejects an annotated pod that did not get tierfs, and says why.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: tierfs-annotations-{{ .Release.Namespace }}}
spec:
  matchConstraints:
    {{- include "tierfs.namespace" . | nindent 4 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
  matchConditions:
    {{- include "tierfs.annotated" . | nindent 4 }}
  variables:
    {{- include "tierfs.variables" . | nindent 4 }}
  validations:
    - expression: >
        object.metadata.annotations.all(key, !key.startsWith('tierfs/') || key in ['tierfs/inject', 'tierfs/container', 'tierfs/log-dirs']) &&
        object.metadata.annotations[?'tierfs/inject'].orValue('true') == 'true'
      message: the annotations of tierfs are tierfs/inject ("true" or "false"), tierfs/container and tierfs/log-dirs
    - expression: size(variables.brokers) == 1
      messageExpression: "'the pod has no container ' + variables.broker + '; name the container of the broker in the annotation tierfs/container'"
    - expression: size(variables.dirs) > 0
      message: the pod is not a Strimzi broker; name its log directories in the annotation tierfs/log-dirs
    - expression: variables.dirs.all(d, d.matches('^(/[A-Za-z0-9_][A-Za-z0-9_.-]*)+$') && variables.dirs.filter(other, (other + '/').startsWith(d + '/')).size() == 1)
      message: tierfs/log-dirs must list separate absolute paths of letters, digits, '_', '.' and '-', with commas between them and no '/' at the end
    - expression: variables.found && !variables.mounts.exists(m, m.mountPath in variables.dirs || variables.dirs.exists(d, m.mountPath == d + '/'))
      messageExpression: "'each log directory (' + variables.dirs.join(', ') + ') must be a subdirectory of a volume that the container ' + variables.broker + ' mounts without subPath'"
    - expression: >
        variables.brokers.all(c, c.?env.orValue([]).all(e, e.name != 'KAFKA_LOG_DIRS' || !has(e.value) || e.value.contains('$(') ||
          variables.dirs.all(d, e.value.split(',').exists(own, own.trim() in [d, d + '/']))))
      messageExpression: "'KAFKA_LOG_DIRS must contain each directory that tierfs mounts (' + variables.dirs.join(', ') + '); correct it or the annotation tierfs/log-dirs'"
    - expression: object.spec.?initContainers.orValue([]).exists(c, c.name == 'tierfs-release')
      message: tierfs was not added to the pod; install the chart with inject=true, or remove the annotations and add the containers yourself
---
# Rejects what would break a pod with tierfs, also if its containers were added by hand.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: tierfs-pods-{{ .Release.Namespace }}}
spec:
  matchConstraints:
    {{- include "tierfs.namespace" . | nindent 4 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE]}
  matchConditions:
    - name: has-tierfs
      expression: object.spec.?initContainers.orValue([]).exists(c, c.name == 'tierfs-release')
  variables:
    - name: own
      expression: object.spec.initContainers.filter(c, c.name.matches('^tierfs(-release|-[0-9]+)?$'))
  validations:
    - expression: oldObject == null || variables.own.all(c, oldObject.spec.initContainers.exists(old, old.name == c.name && old.image == c.image))
      message: the image of tierfs cannot change under a running broker; change it in the chart or the pod template, and replace the pod
    - expression: >
        oldObject != null || (object.spec.containers + object.spec.initContainers).all(c, c.?volumeMounts.orValue([]).all(m,
          m.?subPath.orValue('') + m.?subPathExpr.orValue('') == '' || !variables.own.exists(t, t.?volumeMounts.orValue([]).exists(v,
            v.name == m.name && v.?mountPropagation.orValue('') == 'Bidirectional'))))
      message: a volume with a tierfs log directory cannot be mounted with subPath; mount the whole volume, and use a subdirectory of it as the log directory
{{- range list "annotations" "pods" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: tierfs-{{ . }}-{{ $.Release.Namespace }}}
spec: {policyName: tierfs-{{ . }}-{{ $.Release.Namespace }}, validationActions: [Deny]}
{{- end }}
